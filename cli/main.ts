import { becomeNode, isNodeCommand, isRecover } from "./become-node.ts";

/**
 * For `orch node init|join|start|rejoin` and `orch cluster recover`, this process becomes the node
 * program before it builds the parser of the other commands.
 */
export async function main(): Promise<void> {
  const words = process.argv.slice(2);
  if (words[0] === "ssh-bridge") {
    const { runBridge } = await import("./commands/machine/ssh-bridge.ts");
    await runBridge(words[1]);
  }
  if (words[0] === "ssh-keeper") {
    const { runKeeper } = await import("./commands/machine/ssh-keeper.ts");
    await runKeeper();
  }
  if (words[0] === "runner") {
    const { runRunner } = await import("./runner/main.ts");
    return runRunner();
  }
  if (words[0] === "page-server") {
    const { runPageServer } = await import("./published-page/main.ts");
    return runPageServer();
  }
  const isNode = (words[0] === "node" && isNodeCommand(words[1])) || isRecover(words);
  if (
    words.some((word) => word.startsWith("--token")) &&
    (!isNode || ["join", "rejoin"].includes(words[1] ?? ""))
  ) {
    const { hideToken } = await import("./hide-token.ts");
    await hideToken(words);
  }
  // The node's program does not know the flags that choose a cluster.
  if (isNode && !words.some((word) => /^--(host|context)(=|$)/.test(word))) {
    const { exitUnlessThisMachine } = await import("./this-machine.ts");
    exitUnlessThisMachine(words);
    becomeNode(words.slice(1));
  }

  const { runCli } = await import("./program/program.ts");
  await runCli(words);
}

if (import.meta.main) await main();
