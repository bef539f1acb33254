import type { Command } from "commander";
import type { ConfigSetFlags } from "../commands/jobs/config.ts";
import { withContext } from "../context.ts";
import type { LoginFlags } from "../commands/jobs/registry.ts";

export function addConfig(program: Command): void {
  const config = program
    .command("config")
    .summary("manage small versioned files in the cluster")
    .description("Manages configs, which are small files that the cluster stores with a version.")
    .commandsGroup("Jobs:");
  config
    .command("set")
    .description("create a config or replace its content")
    .argument("<name>")
    .argument("<file>", "the file, or - for stdin")
    .option(
      "--if-version <n>",
      "write only if the config has this version; 0 means that it must not exist",
    )
    .action(async (name: string, file: string, flags: ConfigSetFlags, command: Command) => {
      const { configSet } = await import("../commands/jobs/config.ts");
      await withContext(command, (context) => configSet(context, name, file, flags));
    });
  config
    .command("get")
    .description("print the content of a config")
    .argument("<name>")
    .action(async (name: string, _flags: unknown, command: Command) => {
      const { configGet } = await import("../commands/jobs/config.ts");
      await withContext(command, (context) => configGet(context, name));
    });
  config
    .command("ls")
    .description("list configs")
    .action(async (_flags: unknown, command: Command) => {
      const { configLs } = await import("../commands/jobs/config.ts");
      await withContext(command, configLs);
    });
  config
    .command("rm")
    .description("remove a config")
    .argument("<name>")
    .action(async (name: string, _flags: unknown, command: Command) => {
      const { configRm } = await import("../commands/jobs/config.ts");
      await withContext(command, (context) => configRm(context, name));
    });
}

export function addSecret(program: Command): void {
  const secret = program
    .command("secret")
    .summary("manage secrets, which services get as files")
    .description(
      "Manages secrets. Services get them as files that are only in memory. Nobody can read a secret back.",
    )
    .commandsGroup("Jobs:");
  secret
    .command("set")
    .description("create a secret or replace its content")
    .argument("<name>")
    .argument("[file]", "the file, or - for stdin; on a terminal, orch asks for the content", "-")
    .option(
      "--if-version <n>",
      "write only if the secret has this version; 0 means that it must not exist",
    )
    .action(async (name: string, file: string, flags: ConfigSetFlags, command: Command) => {
      const { secretSet } = await import("../commands/jobs/secret.ts");
      await withContext(command, (context) => secretSet(context, name, file, flags));
    });
  secret
    .command("ls")
    .description("list secrets, without their content")
    .action(async (_flags: unknown, command: Command) => {
      const { secretLs } = await import("../commands/jobs/secret.ts");
      await withContext(command, secretLs);
    });
  secret
    .command("rm")
    .description("remove a secret")
    .argument("<name>")
    .action(async (name: string, _flags: unknown, command: Command) => {
      const { secretRm } = await import("../commands/jobs/secret.ts");
      await withContext(command, (context) => secretRm(context, name));
    });
}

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
      const { registryLogin } = await import("../commands/jobs/registry.ts");
      await withContext(command, (context) => registryLogin(context, host, flags));
    });
  registry
    .command("logout")
    .description("remove a login")
    .argument("<host>")
    .action(async (host: string, _flags: unknown, command: Command) => {
      const { registryLogout } = await import("../commands/jobs/registry.ts");
      await withContext(command, (context) => registryLogout(context, host));
    });
  registry
    .command("ls")
    .description("list the registries that have a login")
    .action(async (_flags: unknown, command: Command) => {
      const { registryLs } = await import("../commands/jobs/registry.ts");
      await withContext(command, registryLs);
    });
}
