import { isProblem } from "../../conditions/condition.ts";
import type { Failure } from "../../conditions/deployment.ts";
import type { Condition } from "../../contract/conditions.ts";
import type { JobView } from "../../contract/jobs/jobs.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { fault, OrchError } from "../../lib/errors.ts";
import { sentences } from "../../lib/words.ts";
import { newestOfSlots, parseAnswer } from "../boundary.ts";
import type { Client } from "../client/client.ts";
import { commandsOf } from "../output/command-line.ts";

/* Words the errors of a wait for a job. */

export interface Seen {
  readonly job: JobView;
  /** Also those that have ended. */
  readonly tasks: readonly TaskView[];
  readonly conditions: readonly Condition[];
}

const MAX_LINES = 10;
const MAX_LINE_CHARACTERS = 300;
const OUTPUT_MS = 3_000;

/** The end of a task's output, as far as its node sends it soon. */
export async function lastLines(
  client: Client,
  { code, task }: Failure,
): Promise<readonly string[]> {
  const lines: string[] = [];
  // Nobody can read the output of a task whose node or engine is away.
  if (task === null || code === "task-unknown") return lines;
  try {
    const [input, signal] = [{ id: task, tail: MAX_LINES }, AbortSignal.timeout(OUTPUT_MS)];
    for await (const text of await client.lines("/v1/tasks/{id}/logs", input, signal))
      if (text !== "") {
        const entry = parseAnswer(text);
        if ("text" in entry) lines.push(entry.text.slice(0, MAX_LINE_CHARACTERS));
      }
  } catch {
    // The failure matters more than its output.
  }
  return lines;
}

export function failedError(
  seen: Seen,
  failure: Failure,
  output: readonly string[],
  version = 0,
): OrchError {
  const { name, services } = seen.job;
  const { code, cause, task } = failure;
  const isWaiting = code === "canary-undecided";
  const isUpdate = isWaiting || code === "update-paused" || code === "update-rolled-back";
  const own = seen.conditions.find((each) =>
    isUpdate ? each.code === code : task !== null && each.task === task,
  );
  const others = seen.conditions.filter(
    (each) => each !== own && isProblem(each) && (task === null || each.task !== task),
  );
  const usual = isServing(seen.job) ? "runs only in part" : "does not run";
  const how = code === "task-unknown" ? "is not known to work" : usual;
  // After a failed rollback, the condition is about that. The output is still that of the update.
  const later = task !== null && (own?.task ?? task) !== task ? own : undefined;
  const lines = [
    isUpdate ? (own?.summary ?? `The update of job ${name} has failed`) : `Job ${name} ${how}`,
    `  ${later ? sentences(cause) : (own?.cause ?? cause)}`,
    ...outputLines(task, output),
    ...(later ? [`  ${later.cause}`] : []),
    ...linesOf(others),
  ];
  const commands = own
    ? commandsOf(own).map((each) => `${each.purpose}: \`${each.command}\`.`)
    : [];
  const next =
    isUpdate && !isWaiting
      ? "To try again, correct the cause and repeat the command that made the change, with the same flags."
      : nextStep(seen.job);
  const rollouts = services.flatMap((each) =>
    each.rollout?.failure && each.rollout.version >= version
      ? { name: each.name, ...each.rollout }
      : [],
  );
  const details = { job: name, failure, output, ...(isUpdate ? { rollouts } : tasksOf(seen)) };
  // The conditions of a failed update have this advice already.
  const undo = isUpdate ? [] : undoAdvice(seen.job);
  const hint = [...commands, ...undo, next].join(" ");
  return new OrchError(
    fault(isUpdate ? "rollout-failed" : "cannot-place", lines.join("\n"), hint, details),
  );
}

export function outputLines(task: string | null, output: readonly string[]): readonly string[] {
  if (output.length === 0) return [];
  return [`  The last lines of task ${task}:`, ...output.map((line) => `    ${line}`)];
}

export function undoAdvice({ name, snapshot }: JobView): readonly string[] {
  if (snapshot?.failure !== null) return [];
  return [`If the update has damaged the data: \`orch rollback ${name} --with-data\`.`];
}

export function lateError(seen: Seen, timeoutMs: number): OrchError {
  const { name } = seen.job;
  const isUpdate = seen.conditions.some(({ code }) => code === "updating");
  const isLate = seen.tasks.some((task) => task.finishedAt === null && task.state !== "running");
  const goal = isUpdate ? "updated" : isLate ? "running" : "ready";
  const first = `Job ${name} is not ${goal} after ${Math.round(timeoutMs / 1_000)} s`;
  const hint = `Only the wait has ended, and the ${isUpdate ? "rollout" : "deployment"} goes on. \`orch run --timeout\` can wait longer. ${nextStep(seen.job)}`;
  const message = [first, ...linesOf(seen.conditions)].join("\n");
  return new OrchError(fault("cannot-place", message, hint, { job: name, ...tasksOf(seen) }));
}

function isServing({ services }: JobView): boolean {
  return services.some(({ healthy }) => healthy > 0);
}

/** Nobody should stop a job that still serves its users. */
function nextStep(job: JobView): string {
  const stop = isServing(job) ? "" : ` To stop the job, run \`orch stop ${job.name}\`.`;
  return `\`orch job status ${job.name}\` shows its state.${stop}`;
}

function linesOf(conditions: readonly Condition[]): readonly string[] {
  return conditions.slice(0, MAX_LINES).map(({ summary, cause }) => `  ${summary}: ${cause}`);
}

function tasksOf({ tasks }: Seen): { readonly tasks: readonly object[] } {
  const late = newestOfSlots(tasks).filter(
    ({ state, healthy }) =>
      healthy === false || !["running", "complete", "stopped"].includes(state),
  );
  return {
    tasks: late.map(({ id, slot, state, message, exitCode }) => ({
      id,
      slot,
      state,
      message,
      exitCode,
    })),
  };
}
