import type { Command } from "commander";
import { withContext, withTarget } from "../context.ts";
import { addTaskRun } from "./daily.ts";
import type { RestartFlags, RollbackFlags } from "../commands/jobs/job-verbs.ts";
import { addRestoreFlags } from "./snapshot.ts";

const NO_WAIT = ["--no-wait", "do not wait until the job runs"] as const;
export const SHOW_VALUES = [
  "--show-values",
  "show variables, commands, labels and checks, which may have passwords",
] as const;

/** Adds the commands that exist both as `orch job VERB` and as `orch VERB`. */
export function addJobVerbs(parent: Command): void {
  parent
    .command("scale")
    .summary("set the number of replicas")
    .description(
      "Sets the number of replicas. The next `orch run` sets the number in its file again.",
    )
    .argument("<target=n...>", "JOB.SERVICE=N, or JOB=N if the job has only one service")
    .option(...NO_WAIT)
    .action(async (words: string[], flags: { wait: boolean }, command: Command) => {
      const { scale } = await import("../commands/jobs/job-verbs.ts");
      await withContext(command, (context) => scale(context, words, flags.wait));
    });
  parent
    .command("restart")
    .summary("restart the tasks of a job or service")
    .description("Restarts the tasks of a job or service one by one, each in its container.")
    .argument("[target]", "JOB, JOB.SERVICE or JOB.SERVICE.N (default: this folder's job)")
    .option("--recreate", "replace the containers as an update does, and discard their own files")
    .option(...NO_WAIT)
    .action(async (target: string | undefined, flags: RestartFlags, command: Command) => {
      const { restart } = await import("../commands/jobs/job-verbs.ts");
      await withTarget(command, target, "changes", (context, full) =>
        restart(context, full, flags),
      );
    });
  const back = parent
    .command("rollback")
    .summary("return a job to an earlier version")
    .description("Returns a job to an earlier version, with its images, configs and secrets.")
    .argument("[job]", "the job (default: this folder's job)")
    .option("--to <version>", "the version (default: the newest that differs and has not failed)")
    .option("--with-data", "also return the data to its snapshot from that version; asks first");
  addRestoreFlags(back)
    .option(...NO_WAIT)
    .action(async (job: string | undefined, flags: RollbackFlags, command: Command) => {
      const { rollback } = await import("../commands/jobs/job-verbs.ts");
      await withTarget(command, job, "changes", (context, full) => rollback(context, full, flags));
    });
}

export function addJobHistory(job: Command): void {
  job
    .command("history")
    .description("list the versions of a job")
    .argument("[job]", "the job (default: this folder's job)")
    .action(async (name: string | undefined, _flags: unknown, command: Command) => {
      const { jobHistory } = await import("../commands/jobs/job-history.ts");
      await withTarget(command, name, "reads", (context, full) => jobHistory(context, full));
    });
  const diff = job
    .command("diff")
    .description("compare two versions of a job")
    .argument("[job]", "the job (default: this folder's job)")
    .argument("[from]", "a version (default: the one before the present version)")
    .argument("[to]", "a version (default: the present version)")
    .option(...SHOW_VALUES)
    .action(async (name?: string, from?: string, to?: string) => {
      const { showValues } = diff.opts<{ showValues?: true }>();
      const { jobDiff } = await import("../commands/jobs/job-history.ts");
      await withTarget(diff, name, "reads", (context, full) =>
        jobDiff(context, full, { from, to }, showValues),
      );
    });
}

const TASK_VERBS = [
  ["inspect", "show a task as JSON"],
  ["stop", "stop a task; its restart policy decides whether a new one follows"],
  ["restart", "stop a task, and start it again"],
] as const;

export function addTask(program: Command): void {
  const group = program
    .command("task")
    .summary("run a one-off command; show, stop or restart a task")
    .description(
      "Runs a one-off command, and shows, stops or restarts one task. `orch ps` lists the tasks.",
    )
    .commandsGroup("Jobs:");
  addTaskRun(group);
  for (const [verb, description] of TASK_VERBS) {
    group
      .command(verb)
      .description(description)
      .argument("<task>", "JOB.SERVICE.N or a task id")
      .action(async (name: string, _flags: unknown, command: Command) => {
        const { taskVerb } = await import("../commands/jobs/task.ts");
        await withTarget(command, name, verb === "inspect" ? "reads" : "changes", (context, full) =>
          taskVerb(context, verb, full),
        );
      });
  }
}
