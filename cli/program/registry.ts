import type { Command } from "commander";
import type { LoginFlags } from "../commands/registry.ts";
import { flagsOf, withContext } from "../context.ts";

export function addRegistry(program: Command): void {
  const registry = program
    .command("registry")
    .summary("manage the logins with which nodes pull images")
    .description(
      "Manages the logins with which all nodes pull private images. The cluster stores them as secrets.",
    )
    .commandsGroup("Jobs:");
  registry
    .command("login")
    .description("store a login; the password comes from stdin, or orch asks for it")
    .argument("<host>", "the registry, such as ghcr.io or docker.io")
    .option("-u, --username <name>", "the user name; on a terminal, orch asks for it")
    .option("--password-stdin", "read the password from stdin, even on a terminal")
    .option("--helper <name>", "run docker-credential-<name> on the node at each pull instead")
    .action(async (host: string, flags: LoginFlags, command: Command) => {
      const { registryLogin } = await import("../commands/registry.ts");
      await withContext(flagsOf(command), (context) => registryLogin(context, host, flags));
    });
  registry
    .command("logout")
    .description("remove a login")
    .argument("<host>")
    .action(async (host: string, _flags: unknown, command: Command) => {
      const { registryLogout } = await import("../commands/registry.ts");
      await withContext(flagsOf(command), (context) => registryLogout(context, host));
    });
  registry
    .command("ls")
    .description("list the registries that have a login")
    .action(async (_flags: unknown, command: Command) => {
      const { registryLs } = await import("../commands/registry.ts");
      await withContext(flagsOf(command), registryLs);
    });
}
