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

export function addPage(program: Command): void {
  const page = program
    .command("page")
    .summary("put the page of `orch ui` on a domain, with a login")
    .description("Puts the page of `orch ui` on a domain of the ingress, for people with a token.")
    .commandsGroup("HTTPS:");
  page
    .command("publish")
    .summary("serve the page on a domain, or move it to another")
    .description(
      "Serves the page on a domain, and waits until every working proxy does. People log in with a token of `orch token create`, and have only its rights.",
    )
    .argument("<domain>", "a domain that no service has")
    .action(async (domain: string, _flags: unknown, command: Command) => {
      const { publishPage } = await import("../commands/https/page.ts");
      await withContext(command, (context) => publishPage(context, domain));
    });
  page
    .command("unpublish")
    .description("take the page off its domain, and end all logins")
    .action(async (_flags: unknown, command: Command) => {
      const { unpublishPage } = await import("../commands/https/page.ts");
      await withContext(command, unpublishPage);
    });
}
