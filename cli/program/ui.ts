import type { Command } from "commander";
import { withContext } from "../context.ts";
import type { UiFlags } from "../ui/ui.ts";

export function addUi(program: Command): void {
  program
    .command("ui")
    .summary("show the cluster as a live page in your browser")
    .description(
      "Serves a live page about the cluster on this machine's loopback, and prints its secret address. It reaches the cluster as any command does.",
    )
    .option("--port <n>", "the port on 127.0.0.1 (default: any free one)")
    .option("--no-open", "do not open a browser")
    .option("--read-only", "turn off the actions: scale, restart, roll back and drain")
    .action(async (_flags: unknown, command: Command) => {
      const { ui } = await import("../ui/ui.ts");
      await withContext(command, (context) => ui(context, command.optsWithGlobals<UiFlags>()));
    });
}

export function addStatus(program: Command): void {
  program
    .command("status")
    .summary("say what is wrong, why, and what to do")
    .description(
      "Shows the conditions of the cluster, its nodes and its jobs. Exits with 1 while there is a problem. Without a manager, it shows what the answering node knows.",
    )
    .option(
      "--what-if [node]",
      "say what would stop or be lost if a node died, and what prevents it; the exit code is 2 if a loss needs a person",
    )
    .action(async ({ whatIf: node }: { whatIf?: string | true }, command: Command) => {
      if (node !== undefined) {
        const { whatIf } = await import("../commands/cluster/what-if.ts");
        return withContext(command, (context) => whatIf(context, node === true ? null : node));
      }
      const { status } = await import("../commands/cluster/status.ts");
      return withContext(command, status);
    });
}
