import type { Command } from "commander";
import type { AddFlags } from "../commands/cluster/node-add.ts";
import { collect, flagsOf, handToNode, withAnyRelease, withContext } from "../context.ts";
import { usageError } from "../errors.ts";
import { addMaintenance } from "./maintenance.ts";

const NODE_PROGRAMS = [
  ["init", "create a cluster, and run its first node on this machine"],
  ["join", "join a cluster, and run a node on this machine"],
  ["start", "start this machine's node again"],
  ["stop", "stop this machine's node; its tasks keep running"],
  ["rejoin", "join again after leaving, or if the data folder is an old copy or damaged"],
  ["uninstall", "remove this machine's node, with its service, rules and interfaces"],
] as const;

export function addNode(program: Command): void {
  const node = program
    .command("node")
    .summary("run this machine's node; list, drain and remove nodes")
    .description("Runs this machine's node, and manages all nodes.")
    .commandsGroup("Cluster:");
  addNodeAdd(node);
  for (const [name, summary] of NODE_PROGRAMS) {
    // main.ts already handles these commands. They get here only if a global flag comes before
    // `node`.
    node
      .command(name)
      .description(summary)
      .helpOption(false)
      .allowUnknownOption()
      .allowExcessArguments()
      .action(async (_flags: unknown, command: Command) => {
        if (name === "stop" || name === "uninstall") refuseHost(command, name);
        await handToNode(command, `node ${name}`, [name, ...command.args]);
      });
  }
  node
    .command("ls")
    .description("list nodes")
    .option("-w, --watch", "keep the list up to date until Ctrl-C")
    .action(async (flags: { watch?: boolean }, command: Command) => {
      const { nodeLs, watchNodes } = await import("../commands/cluster/node.ts");
      await withAnyRelease(command, flags.watch === true ? watchNodes : nodeLs);
    });
  node
    .command("inspect")
    .description("show a node as JSON")
    .argument("<node>", "name or id")
    .action(async (name: string, _flags: unknown, command: Command) => {
      const { nodeInspect } = await import("../commands/cluster/node.ts");
      await withContext(command, (context) => nodeInspect(context, name));
    });
  addMaintenance(program, node);
  node
    .command("leave")
    .description("move the tasks of a running node to other nodes, and remove the node")
    .argument("[node]", "name or id (default: this machine's node)")
    .option("--no-wait", "do not wait until the node has left")
    .option("-y, --yes", "do not ask if data stays on the node; orch asks only on a terminal")
    .action(
      async (
        name: string | undefined,
        flags: { wait: boolean; yes?: boolean },
        command: Command,
      ) => {
        const { nodeLeave } = await import("../commands/cluster/node-leave.ts");
        await withContext(command, (context) => nodeLeave(context, name ?? null, flags));
      },
    );
  node
    .command("rm")
    .description("remove a node that is gone for good")
    .argument("<node>", "name or id")
    .option("--force", "remove the node even if it is up; it then stops its own tasks")
    .action(async (name: string, flags: { force?: boolean }, command: Command) => {
      const { nodeRm } = await import("../commands/cluster/node-leave.ts");
      await withContext(command, (context) => nodeRm(context, name, flags.force ?? false));
    });
  addNodeToken(node);
}

function addNodeToken(node: Command): void {
  node
    .command("token")
    .description("print the token that another machine needs to join")
    .option("--worker", "print the token with which a machine can join only as a worker")
    .option("--rotate", "create new tokens first, so that both old ones stop working")
    .action(async (flags: { rotate?: true; worker?: true }, command: Command) => {
      const { nodeToken } = await import("../commands/cluster/node.ts");
      await withContext(command, (context) => nodeToken(context, flags));
    });
}

function addNodeAdd(node: Command): void {
  node
    .command("add")
    .summary("install orch on other machines through ssh, and make them nodes")
    .description(
      "Checks machines through ssh, installs orch there, and runs a node on each as a service. The first one creates a cluster if this computer knows of none. It can be repeated. Settings of `orch node init`, such as --label, follow after `--`.",
    )
    .argument("<machine...>", "[user@]host[:port], where the user is root or may use sudo")
    .option(
      "--package <file>",
      "install this .deb or .tar.gz, and not a copy of this orch; repeat it for other architectures",
      collect,
    )
    .option("--worker", "add the machines as workers, which get only what their own tasks need")
    .option("--install-docker", "install Docker from the distribution without asking, if needed")
    .option("--new-cluster <name>", "create another cluster, and remember it as this context")
    .option("--force", "go on although `orch doctor` finds a problem")
    .action(async (words: string[], _flags: unknown, command: Command) => {
      const { nodeAdd } = await import("../commands/cluster/node-add.ts");
      await nodeAdd(words, command.optsWithGlobals<AddFlags>());
    });
}

/** Refuses --host, because the user means another machine than the one whose node would stop. */
function refuseHost(command: Command, name: "stop" | "uninstall"): void {
  if (flagsOf(command).host === undefined) return;
  const message = `Only this machine's node can be ${name === "stop" ? "stopped" : "uninstalled"}, so --host is not allowed`;
  throw usageError(message, `Run \`orch node ${name}\` on the node's machine.`);
}
