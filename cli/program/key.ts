import { Argument, type Command } from "commander";
import type { KeyName } from "../commands/cluster/key.ts";
import { withContext } from "../context.ts";

const NAMES: readonly KeyName[] = ["sealing", "connection", "admin-token", "join-token", "api-ca"];

export function addKey(program: Command): void {
  program
    .command("key")
    .summary("replace the keys of the cluster")
    .description("Replaces the keys of the cluster while everything runs.")
    .commandsGroup("Cluster:")
    .command("rotate")
    .description("replace keys, and wait until every node that is up has given up the old ones")
    .addArgument(
      new Argument("[key...]", "default: all except api-ca, which ends all API tokens").choices(
        NAMES,
      ),
    )
    .action(async (names: readonly KeyName[], _flags: unknown, command: Command) => {
      const { keyRotate } = await import("../commands/cluster/key.ts");
      await withContext(command, (context) => keyRotate(context, names));
    });
}
