import { fault, OrchError } from "../lib/errors.ts";
import type { JobView, TaskView } from "../node/core/views/types.ts";
import { isOver, stateWord } from "./boundary.ts";
import { ChangeWatch } from "./change-watch.ts";
import { pathOf } from "./client.ts";
import type { Client } from "./client.ts";
import { assess, changeLines, onlySlot } from "./job-progress.ts";
import type { Assessment } from "./job-progress.ts";
import { note } from "./output.ts";
import { startSpinner } from "./spinner.ts";
import type { Spinner } from "./spinner.ts";
import { rolloutError, rolloutProgress, timeoutHint } from "./rollout.ts";

export interface JobSnapshot {
  readonly job: JobView;
  /** The tasks that are running. */
  readonly tasks: readonly TaskView[];
}

export interface WaitOptions {
  readonly name: string;
  /** The version that the command has made. Absent means the one that the job has now. */
  readonly version?: number | null;
  /** The tasks of one slot. If set, only the later tasks of that slot count. */
  readonly earlier?: readonly TaskView[];
  readonly timeoutMs: number;
  /** Whether the timeout begins again with each slot that a rollout updates. */
  readonly isPatient?: boolean;
  /** Whether to show the progress on stderr. */
  readonly progress: boolean;
  readonly signal: AbortSignal | null;
}

/**
 * After an event, the command waits this long before it reads the job again. The first events of a
 * new task arrive within milliseconds, so one read is enough for all of them.
 */
const GATHER_MS = 100;
/**
 * The job counts as running only when nothing has changed for this long, because many faulty tasks
 * end soon after their start.
 */
const SETTLE_MS = 1_000;

/**
 * Waits until all tasks of a submitted job are running and nothing has changed for a moment. Reads
 * the job at the start, after each event about it, every few seconds, and when the time is up.
 * Throws OrchError `cannot-place` if the job cannot run, or is not running in time, and
 * `rollout-failed` if its update is paused or was rolled back.
 */
export async function waitForJob(client: Client, options: WaitOptions): Promise<JobSnapshot> {
  const { name, timeoutMs, signal } = options;
  let { version } = options;
  let deadlineMs = performance.now() + timeoutMs;
  let updated = 0;
  const report = startReport(name, options.progress);
  let scheduled: readonly (string | null)[] = [];
  const changes = new ChangeWatch(client, {
    concerns: (event) => event.job === name && !scheduled.includes(event.service),
    gatherMs: GATHER_MS,
    signal,
  });
  try {
    for (let isTimeUp = false; ;) {
      const whole = await readJob(client, name);
      const [job, tasks] = options.earlier ? onlySlot(...whole, options.earlier) : whole;
      scheduled = job.services.flatMap((each) => (each.schedule ? each.name : []));
      const assessment = assess(job, tasks);
      report.look(tasks, assessment, rolloutProgress(job));
      const error = rolloutError(job, (version ??= job.version));
      if (error !== null) throw error;
      const before = updated;
      updated = job.services.reduce((sum, { rollout }) => sum + (rollout?.updated ?? 0), 0);
      if (options.isPatient === true && updated !== before)
        deadlineMs = performance.now() + timeoutMs;
      if (assessment.kind === "failed") throw failure(name, assessment);
      const isRunning = assessment.kind === "running";
      if (isTimeUp && !isRunning) throw tooLate(job, timeoutMs, tasks);
      const leftMs = Math.max(0, deadlineMs - performance.now());
      const hasChanged = await changes.next(isRunning ? SETTLE_MS : leftMs);
      if (isRunning && !hasChanged)
        return { job, tasks: tasks.filter((task) => task.state === "running") };
      if (isTimeUp) throw tooLate(job, timeoutMs, tasks);
      // When the time is up, one more read provides the reasons for the error message.
      isTimeUp = performance.now() >= deadlineMs;
    }
  } finally {
    changes.stop();
    report.end();
  }
}

/** Reads the job and all its tasks, including those that have ended. */
export function readJob(client: Client, name: string): Promise<[JobView, readonly TaskView[]]> {
  const query = new URLSearchParams({ job: name, all: "true" });
  return Promise.all([
    client.get<JobView>(pathOf("jobs", name)),
    client.get<readonly TaskView[]>(`/v1/tasks?${query}`),
  ]);
}

interface Report {
  look(tasks: readonly TaskView[], assessment: Assessment, rollouts: readonly string[]): void;
  end(): void;
}

/**
 * Shows the progress. On a terminal this is one line that changes; otherwise it is a new line for
 * each change.
 */
function startReport(name: string, wanted: boolean): Report {
  const seen = new Map<string, string>();
  const spinner: Spinner | null =
    wanted && process.stderr.isTTY ? startSpinner(`${name}: submitted`) : null;
  let first = true;
  let told: readonly string[] = [];
  return {
    look(tasks, assessment, rollouts) {
      if (!wanted) return;
      // Tasks that ended before this command began are not part of its progress.
      if (first) changeLines(tasks.filter(isOver), seen);
      const lines = changeLines(tasks, seen);
      if (spinner === null) {
        for (const line of lines) note(line);
        for (const line of rollouts) if (!told.includes(line)) note(line);
        told = rollouts;
      } else if (assessment.kind !== "failed") {
        const text =
          assessment.kind === "waiting" ? assessment.summary : "running, checking that it stays up";
        spinner.update(`${name}: ${text || "submitted"}`);
      }
      first = false;
    },
    end() {
      spinner?.end();
    },
  };
}

function failure(
  name: string,
  { failedTasks, reason, mayStillRun }: Assessment & { kind: "failed" },
): OrchError {
  const headline = `Job ${name} ${mayStillRun ? "is not known to be complete" : "does not run"}`;
  const hint = mayStillRun
    ? `\`orch ps ${name}\` shows the result when the node is back. If it is gone for good, run \`orch node rm\`, and the task counts as failed.`
    : `\`orch logs ${name}\` shows its output, and \`orch events --job ${name}\` shows what happened. To stop the job, run \`orch stop ${name}\`.`;
  return new OrchError(
    fault(
      "cannot-place",
      [`${headline}: ${reason}`, ...failedTasks.slice(0, 10).map(taskLine)].join("\n"),
      hint,
      {
        job: name,
        tasks: failedTasks.map(({ id, slot, state, message, exitCode }) => ({
          id,
          slot,
          state,
          message,
          exitCode,
        })),
      },
    ),
  );
}

function tooLate(job: JobView, timeoutMs: number, tasks: readonly TaskView[]): OrchError {
  const { name } = job;
  const rollouts = rolloutProgress(job).map((line) => `  ${line}`);
  const waiting = tasks.filter((task) => task.finishedAt === null && task.state !== "running");
  const usual = waiting.length === 0 ? "ready or complete" : "running";
  const goal = rollouts.length > 0 ? "updated" : usual;
  const seconds = Math.round(timeoutMs / 1_000);
  return new OrchError(
    fault(
      "cannot-place",
      [
        `Job ${name} is not ${goal} after ${seconds} s`,
        ...rollouts,
        ...waiting.slice(0, 10).map(taskLine),
      ].join("\n"),
      timeoutHint(job),
      {
        job: name,
        tasks: waiting.map(({ id, slot, state, message }) => ({ id, slot, state, message })),
      },
    ),
  );
}

function taskLine(task: TaskView): string {
  const where = task.nodeName === null ? "" : ` on ${task.nodeName}`;
  const exit = task.exitCode === null ? "" : ` (exit ${task.exitCode})`;
  const starts = task.attempts > 1 ? `, started ${task.attempts} times` : "";
  return `  ${task.slot} ${stateWord(task)}${where}${exit}${starts}${task.message === "" ? "" : `: ${task.message}`}`;
}
