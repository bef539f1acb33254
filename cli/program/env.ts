import type { Command } from "commander";
import type * as Env from "../commands/jobs/env.ts";
import { withContext } from "../context.ts";

const commands = (): Promise<typeof Env> => import("../commands/jobs/env.ts");
const PREVIEWS = ["--previews", "the variables of the job's previews, and not its own"] as const;
const FILE = ["--file <file>", "the env_file that they belong to (default: .env)"] as const;

export function addEnv(program: Command): void {
  const env = program
    .command("env")
    .summary("keep a job's variables in the cluster")
    .description(
      "Keeps a job's variables sealed in the cluster. They fill ${…} in its Compose file, whoever deploys it. A change is deployed at once, and `orch rollback` takes it back.",
    )
    .commandsGroup("Jobs:");
  const changing = (name: string, description: string): Command =>
    env
      .command(name)
      .description(description)
      .argument("<job>")
      .option(...PREVIEWS)
      .option("--no-deploy", "only store the change, for the next deployment")
      .option("--no-wait", "do not wait until the job runs");
  changing("set", "set variables, and deploy the services that use them")
    .argument("<key[=value]...>", "without a value, it is read from the terminal or from stdin")
    .option(...FILE)
    .action(async (job: string, words: string[], flags: Env.EnvFlags, command: Command) => {
      const { envSet } = await commands();
      await withContext(command, (context) => envSet(context, job, words, flags));
    });
  changing("import", "store an env file, which the cluster then uses in place of that file")
    .argument("<file>", "its path from the project's folder; - is stdin, and counts as .env")
    .option("--as <file>", "the file that it stands in for, such as .env")
    .option("--raw", "the Compose file names it with `format: raw`")
    .action(async (job: string, file: string, flags: Env.EnvFlags, command: Command) => {
      const { envImport } = await commands();
      await withContext(command, (context) => envImport(context, job, file, flags));
    });
  changing("rm", "remove variables, and deploy the services that use them")
    .argument("[key...]")
    .option(...FILE)
    .option("--all", "remove all variables of the file")
    .action(async (job: string, names: string[], flags: Env.EnvFlags, command: Command) => {
      const { envRm } = await commands();
      await withContext(command, (context) => envRm(context, job, names, flags));
    });
  env
    .command("ls")
    .description("list the names of a job's variables")
    .argument("<job>")
    .option(...PREVIEWS)
    .option("--show-values", "also show their values")
    .action(async (job: string, flags: Env.ListFlags, command: Command) => {
      const { envLs } = await commands();
      await withContext(command, (context) => envLs(context, job, flags));
    });
}
