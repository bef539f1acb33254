import type { Command } from "commander";
import { flagsOf, handToNode, timeoutOf, withContext } from "../context.ts";
import { usageError } from "../errors.ts";

export function addDoctor(program: Command): void {
  program
    .command("doctor")
    .summary("check this machine and all nodes, and say how to mend them")
    .description(
      "Checks this machine, or all nodes if its node runs. Changes nothing, and exits with 1 on a problem. It takes the settings of `orch node init`, such as --data-dir and --listen.",
    )
    .allowUnknownOption()
    .allowExcessArguments()
    .action(async (_flags: unknown, command: Command) => {
      const flags = flagsOf(command);
      const { findChoice } = await import("../client/endpoint-sources.ts");
      const choice = findChoice(flags);
      if ("by" in choice && (choice.by.startsWith("--") || command.args.length === 0))
        return askCluster(command, choice.by);
      // Only the node's program can check a machine.
      const form = [flags.json ? "--json" : [], flags.quiet ? "--quiet" : []].flat();
      const limit = `--timeout-ms=${timeoutOf(flags)}`;
      await handToNode(command, "doctor", ["doctor", ...form, limit, ...command.args]);
    });
}

async function askCluster(command: Command, by: string): Promise<void> {
  if (command.args.length > 0) {
    const message = `"${command.args[0]}" cannot be combined with ${by}`;
    throw usageError(message, "Leave out one of the two.");
  }
  const { printReport } = await import("../../runtime/local/doctor-report.ts");
  await withContext(command, async (context) => {
    return printReport(await context.client.get("/v1/doctor"), context);
  });
}
