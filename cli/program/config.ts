import type { Command } from "commander";
import type { ConfigSetFlags } from "../commands/config.ts";
import { flagsOf, withContext } from "../context.ts";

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
      const { configSet } = await import("../commands/config.ts");
      await withContext(flagsOf(command), (context) => configSet(context, name, file, flags));
    });
  config
    .command("get")
    .description("print the content of a config")
    .argument("<name>")
    .action(async (name: string, _flags: unknown, command: Command) => {
      const { configGet } = await import("../commands/config.ts");
      await withContext(flagsOf(command), (context) => configGet(context, name));
    });
  config
    .command("ls")
    .description("list configs")
    .action(async (_flags: unknown, command: Command) => {
      const { configLs } = await import("../commands/config.ts");
      await withContext(flagsOf(command), configLs);
    });
  config
    .command("rm")
    .description("remove a config")
    .argument("<name>")
    .action(async (name: string, _flags: unknown, command: Command) => {
      const { configRm } = await import("../commands/config.ts");
      await withContext(flagsOf(command), (context) => configRm(context, name));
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
      const { secretSet } = await import("../commands/secret.ts");
      await withContext(flagsOf(command), (context) => secretSet(context, name, file, flags));
    });
  secret
    .command("ls")
    .description("list secrets, without their content")
    .action(async (_flags: unknown, command: Command) => {
      const { secretLs } = await import("../commands/secret.ts");
      await withContext(flagsOf(command), secretLs);
    });
  secret
    .command("rm")
    .description("remove a secret")
    .argument("<name>")
    .action(async (name: string, _flags: unknown, command: Command) => {
      const { secretRm } = await import("../commands/secret.ts");
      await withContext(flagsOf(command), (context) => secretRm(context, name));
    });
}
