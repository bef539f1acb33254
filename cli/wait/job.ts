import { fault, OrchError } from "../../lib/errors.ts";
import type { JobView } from "../../contract/jobs.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { isOver, stateWord } from "../boundary.ts";
import { ChangeWatch } from "./change-watch.ts";
import { type Client, pathOf } from "../client/client.ts";
import { assess, type Assessment, changeLines, onlySlot, unproven } from "./job-progress.ts";
import { Progress } from "../output/progress.ts";
import { PortWatch } from "./port-watch.ts";
import { requireNotReplaced } from "./replaced.ts";
import { serviceLines } from "./service-lines.ts";
import { rolloutError, rolloutProgress, timeoutHint } from "../output/rollout.ts";

export interface JobSnapshot {
  readonly job: JobView;
  /** The tasks that are running. */
  readonly tasks: readonly TaskView[];
}

export interface WaitOptions {
  readonly name: string;
  /** The version that the command has made. Absent means the one that the job has now. */
  readonly version?: number | null;
  /** Whether the command has changed the job. If so, no later version may undo that. */
  readonly changed?: boolean;
  /** What was known about the ports before the command. */
  readonly ports?: PortWatch;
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
 * Throws OrchError `cannot-place` if the job cannot run, or is not running in time,
 * `rollout-failed` if its update is paused or was rolled back, and `conflict` if a later version
 * has replaced the change.
 */
export async function waitForJob(client: Client, options: WaitOptions): Promise<JobSnapshot> {
  const { name, timeoutMs, signal, ports = new PortWatch() } = options;
  let { version } = options;
  let deadlineMs = performance.now() + timeoutMs;
  let updated = 0;
  let compared = version;
  let doubts: readonly string[] = [];
  const firstStarts = new Map<string, string>();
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
      report.look(job, tasks, assessment, doubts);
      const error = rolloutError(job, (version ??= job.version));
      if (error !== null) throw error;
      if (options.changed === true && job.version !== compared)
        await requireNotReplaced(client, job, version);
      compared = job.version;
      for (const { id, attempts, startedAt } of tasks)
        if (attempts === 1 && startedAt !== null) firstStarts.set(id, startedAt);
      const before = updated;
      updated = job.services.reduce((sum, { rollout }) => sum + (rollout?.updated ?? 0), 0);
      if (options.isPatient === true && updated !== before)
        deadlineMs = performance.now() + timeoutMs;
      if (assessment.kind === "failed") throw failure(name, assessment);
      const isRunning = assessment.kind === "running";
      if (isTimeUp && !isRunning) throw tooLate(job, timeoutMs, tasks);
      const leftMs = Math.max(0, deadlineMs - performance.now());
      const hasChanged = await changes.next(isRunning ? SETTLE_MS : leftMs);
      if (!isRunning) doubts = [];
      else if (!hasChanged) {
        const running = tasks.filter((task) => task.state === "running");
        const serving = running.filter((task) => !scheduled.includes(task.service));
        doubts = unproven(job, serving, firstStarts, client.dateMs);
        await ports.look(client, serving, job.services);
        doubts = [...doubts, ...ports.awaited(serving, client.dateMs)];
        if (doubts.length === 0) {
          report.end(ports.notes(serving));
          return { job, tasks: running };
        }
      }
      if (isTimeUp) throw tooLate(job, timeoutMs, tasks, doubts);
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
  look(
    job: JobView,
    tasks: readonly TaskView[],
    assessment: Assessment,
    doubts: readonly string[],
  ): void;
  end(notes?: readonly string[]): void;
}

/**
 * Shows the progress. On a terminal each service has a line that changes; otherwise there is a new
 * line for each change of a task.
 */
function startReport(name: string, wanted: boolean): Report {
  const progress = new Progress({ json: false, quiet: !wanted });
  const seen = new Map<string, string>();
  let first = true;
  let told: readonly string[] = [];
  return {
    look(job, tasks, { kind }, doubts) {
      if (progress.isLive) {
        const last = { key: `job ${name}`, text: doubts[0] ?? "checking that it stays up" };
        return progress.setAll([
          ...serviceLines(job, tasks),
          ...(kind === "running" ? [last] : []),
        ]);
      }
      // Tasks that ended before this command began are not part of its progress.
      if (first) changeLines(tasks.filter(isOver), seen);
      first = false;
      const waits = [...rolloutProgress(job), ...doubts];
      for (const line of changeLines(tasks, seen)) progress.note(line);
      for (const line of waits) if (!told.includes(line)) progress.note(line);
      told = waits;
    },
    end(notes = []) {
      progress.close();
      for (const line of notes) progress.note(line);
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

function tooLate(
  job: JobView,
  timeoutMs: number,
  tasks: readonly TaskView[],
  doubts: readonly string[] = [],
): OrchError {
  const { name } = job;
  const rollouts = rolloutProgress(job).map((line) => `  ${line}`);
  const waiting = tasks.filter((task) => task.finishedAt === null && task.state !== "running");
  const ready = doubts.length > 0 ? "ready" : "ready or complete";
  const usual = waiting.length === 0 ? ready : "running";
  const goal = rollouts.length > 0 ? "updated" : usual;
  const seconds = Math.round(timeoutMs / 1_000);
  return new OrchError(
    fault(
      "cannot-place",
      [
        `Job ${name} is not ${goal} after ${seconds} s`,
        ...rollouts,
        ...doubts.slice(0, 10).map((line) => `  ${line}`),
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
