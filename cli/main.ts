import { becomeNode, isNodeCommand, isRecover } from "./become-node.ts";

// For `orch node init|join|start|rejoin` and `orch cluster recover`, this process becomes the node
// program before it loads anything else.
const words = process.argv.slice(2);
const isNode = (words[0] === "node" && isNodeCommand(words[1])) || isRecover(words);
if (
  words.some((word) => word.startsWith("--token")) &&
  (!isNode || ["join", "rejoin"].includes(words[1] ?? ""))
) {
  const { hideToken } = await import("./hide-token.ts");
  await hideToken(words);
}
if (isNode) becomeNode(words.slice(1));

const { runCli } = await import("./program/program.ts");
await runCli(words);
