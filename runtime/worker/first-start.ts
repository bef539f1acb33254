import { spanInWords } from "../../lib/data-words.ts";
import type { Millis } from "../../lib/millis.ts";
import { writesData } from "../../state/jobs/update-order.ts";
import { KILL_EXIT_CODES, patienceMs } from "../../state/jobs/first-start.ts";
import { fail } from "./health.ts";
import type { EndedAttempt } from "./restart.ts";
import { goalOf, updateReport, withWarning, type WorkerTask } from "./task.ts";

/* The worker's part in sparing a first start. See state/jobs/first-start.ts. */

/**
 * Decides on a run whose checks fail, and have never passed. With data, it may go on until its
 * progress deadline. Returns that time, or null if there is nothing to wait for.
 */
export function judgeStart(task: WorkerTask, now: Millis): Millis | null {
  const { slowStart, assignment, report } = task;
  if (slowStart === null || assignment === null || goalOf(task) !== "run") return null;
  const { progressDeadlineMs, container } = assignment;
  const limitMs = patienceMs({ progressDeadlineMs, health: container.health });
  // The clock of an earlier process may have been ahead.
  const dueMs = Math.min(report.startedAtMs ?? now, slowStart.sinceMs) + limitMs;
  // It may also have been behind, so a run that is late when this process finds it gets its time.
  const foundMs = task.startBeganAtMs === null ? (task.foundAtMs ?? 0) : 0;
  const untilMs = dueMs <= foundMs ? foundMs + limitMs : dueMs;
  if (hasData(task) && now < untilMs) {
    const output = slowStart.output === "" ? "" : `: ${slowStart.output}`;
    const message = `it has ${spanInWords(limitMs)} to prepare its data, and its health check has not passed yet${output}`;
    updateReport(task, { code: "not-healthy-yet", message });
    return untilMs;
  }
  const reason = fail(task, slowStart.output, now);
  if (task.unhealthy !== null) noteStop(task);
  task.slowStart = null;
  updateReport(task, { code: "unhealthy", message: withWarning(task, reason) });
  return null;
}

/** Call this before a stop changes the report. */
export function noteStop(task: WorkerTask): void {
  task.isCutOff ||= isStarting(task) && hasData(task);
  task.owesCutOff ||= task.isCutOff && task.assignment?.desired === "running";
}

/** Call this before the end of a run changes the report. */
export function noteEnd(task: WorkerTask, end: EndedAttempt): void {
  task.hasNeverPassed = (task.hasNeverPassed || task.report.attempts <= 1) && isStarting(task);
  // Each run waits for its first check. On data that has worked, only failed checks show work.
  const mayPrepare = task.hasNeverPassed || task.slowStart !== null;
  // The check of a replica in a set says whether it has all data.
  const isReplica = task.assignment?.active !== undefined;
  // The watchdog may have stopped it while this node did not run.
  if (task.isStoppedByLease || (mayPrepare && !isReplica && wasKilled(end))) noteStop(task);
}

/** Whether something other than the program has ended the run. */
function wasKilled({ isInterrupted, isUnobserved, code, exitCode }: EndedAttempt): boolean {
  // After a loss of power, the engine makes an exit code up.
  if (isUnobserved && exitCode !== 0) return true;
  const isBySignal = exitCode === null || KILL_EXIT_CODES.has(exitCode);
  return isInterrupted === true || code === "out-of-memory" || isBySignal;
}

/** Tells the manager of a stop that it has not ordered. The task may run again by now. */
export function reportCutOff(task: WorkerTask): void {
  if (task.owesCutOff) updateReport(task, { wasCutOff: true });
  task.owesCutOff = false;
}

function isStarting({ slowStart, report }: WorkerTask): boolean {
  return slowStart !== null || report.code === "not-healthy-yet";
}

function hasData({ spec, report }: WorkerTask): boolean {
  return report.hasVolumes === true || (spec !== null && writesData(spec));
}
