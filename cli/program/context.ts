import type { Command } from "commander";
import { flagsOf } from "../context.ts";

export function addContext(program: Command): void {
  const context = program
    .command("context")
    .summary("remember clusters by name, and choose one")
    .description("Remembers the nodes of clusters, so that commands need no --host.")
    .commandsGroup("This machine:");
  context
    .command("add")
    .description("remember nodes of a cluster under a name, after checking that they answer")
    .argument("<name>", "a new context, or one that gets more nodes")
    .argument("<address...>", "such as ssh://root@node; ssh:// may be left out")
    .action(async (name: string, addresses: string[], _flags: unknown, command: Command) => {
      const { contextAdd } = await import("../commands/machine/context.ts");
      await contextAdd(name, addresses, flagsOf(command));
    });
  context
    .command("use")
    .description("send all later commands to this cluster")
    .argument("<name>", "a context, or `local` for this machine's node")
    .action(async (name: string, _flags: unknown, command: Command) => {
      const { contextUse } = await import("../commands/machine/context.ts");
      contextUse(name, flagsOf(command));
    });
  context
    .command("ls")
    .description("list contexts, and mark the one that commands use")
    .action(async (_flags: unknown, command: Command) => {
      const { contextLs } = await import("../commands/machine/context.ts");
      contextLs(flagsOf(command));
    });
  context
    .command("rm")
    .description("forget a context, or some of its nodes; the cluster does not change")
    .argument("<name>")
    .argument("[address...]", "forget only these nodes")
    .action(async (name: string, addresses: string[], _flags: unknown, command: Command) => {
      const { contextRm } = await import("../commands/machine/context.ts");
      contextRm(name, addresses, flagsOf(command));
    });
}
