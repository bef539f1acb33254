import { existsSync } from "node:fs";
import type { Command } from "commander";
import type { DownFlags } from "../commands/jobs/down.ts";
import type { TaskRunFlags } from "../commands/jobs/task-run.ts";
import { flagsOf, withContext, withTarget } from "../context.ts";
import { withExecOptions } from "./streams.ts";

/** The commands that stand for `docker compose down` and `run`, and the start of a schedule. */

export function addDown(program: Command): void {
  program
    .command("down")
    .summary("stop and remove a job; with -v also its volumes")
    .description(
      "Stops and removes a job with its one-off commands. With -v, also deletes the volumes that the job has created, on all nodes.",
    )
    .argument("[job]", "the job (default: that of this folder)")
    .option("-v, --volumes", "also delete the job's volumes; lists them and asks first")
    .option("-y, --yes", "do not ask; without a terminal, -v needs this")
    .option("--ignore-compose", "even if Compose would then find files from before the mirror")
    .action(async (job: string | undefined, flags: DownFlags, command: Command) => {
      const { down } = await import("../commands/jobs/down.ts");
      await withContext(command, (context) => down(context, job, flags));
    });
}

export function addTrigger(job: Command): void {
  job
    .command("trigger")
    .description("run a service with a schedule now, and wait for the end of the run")
    .argument("<service>", "JOB.SERVICE, or JOB if the job has only one service")
    .option("--no-wait", "do not wait until the run has ended")
    .action(async (target: string, flags: { wait: boolean }, command: Command) => {
      const { trigger } = await import("../commands/jobs/trigger.ts");
      await withTarget(command, target, "changes", (context, name) =>
        trigger(context, name, flags.wait),
      );
    });
}

export function addPromote(job: Command): void {
  job
    .command("promote")
    .description("end the wait of a canary, and follow the rest of its update")
    .argument("<target>", "JOB or JOB.SERVICE")
    .option("--no-wait", "do not wait until the update is complete")
    .action(async (target: string, flags: { wait: boolean }, command: Command) => {
      const { promote } = await import("../commands/jobs/job-verbs.ts");
      await withTarget(command, target, "changes", (context, name) =>
        promote(context, name, flags.wait),
      );
    });
}

export function addTaskRun(task: Command): void {
  withExecOptions(task.command("run"))
    .summary("run one command in a new task of a service")
    .description(
      "Runs a command once, with the image, environment, networks, secrets, configs and volumes of a service, and ends with its exit code. Ctrl-C stops it. If a command with a terminal ignores Ctrl-C, press it three times.",
    )
    .usage("[options] SERVICE [-- COMMAND…]")
    .argument("<service>", "JOB.SERVICE, or JOB if the job has only one service")
    .argument("[command...]", "the command with its arguments (default: that of the service)")
    .option("--entrypoint <command>", "use this entrypoint instead of the service's")
    .option("--rm", "remove the task afterwards (always on)")
    .action(async (target: string, words: string[], flags: TaskRunFlags, command: Command) => {
      const { taskRun } = await import("../commands/jobs/task-run.ts");
      const quiet = { ...flagsOf(command), quiet: true };
      await withTarget(
        command,
        target,
        "changes",
        (context, name) => taskRun(context, name, words, flags),
        quiet,
      );
    });
}

/**
 * Returns the hint for a wrong usage, which is `usual` unless the words look like those of `docker
 * compose run`: they have --rm, or the first argument of `orch run` is not a file.
 */
export function oneOffHint(program: Command, words: readonly string[], usual: string): string {
  const run = program.commands.find((command) => command.name() === "run");
  if (program.args[0] !== "run" || run?.getOptionValue("image") !== undefined) return usual;
  const [first = "-", second] = (run?.args ?? []).filter((word) => word !== "--rm");
  const isService = /^\w[\w.-]*$/.test(first) && !/\.ya?ml$/.test(first) && !existsSync(first);
  const service = isService ? first : "SERVICE";
  const hint = `To run one command, as \`docker compose run\` does, use \`orch task run ${service} -- COMMAND\`.`;
  if (words.includes("--rm") || (isService && second !== undefined)) return hint;
  return isService ? `${usual} ${hint}` : usual;
}
