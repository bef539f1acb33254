import type { Millis } from "../../lib/millis.ts";
import { isTerminal, RESTARTED, type TaskReport } from "../../state/tasks/task.ts";
import type { ContainerStatus } from "../engine.ts";
import type { Assignment } from "./checkpoint.ts";
import { noteEnd } from "./first-start.ts";
import { healthOf, withHealth } from "./health.ts";
import { type EndedAttempt, restartDecision } from "./restart.ts";
import type { WorkerTask } from "./task.ts";
import { updateReport, endBackOff, backOff, setUnseen, withWarning } from "./task.ts";
import { same } from "../../state/equal.ts";
import { MAX_VOLUMES } from "../../state/schemas/services/service.ts";

/** This file updates a task's report when an attempt begins or ends. */

/**
 * Called when the container runs. Counts this as a new attempt unless the report already includes
 * it. `seen`: the engine's status of the running container, or null if it reported none.
 */
export function recordStart(
  task: WorkerTask,
  startedAtMs: Millis,
  now: Millis,
  seen: ContainerStatus | null = null,
): void {
  task.container = "running";
  task.interruptedAtMs = null;
  setUnseen(task, false);
  endBackOff(task);
  const { report } = task;
  if (isTerminal(report.state)) return;
  task.exitPending = true;
  if (report.state === "stopping") return;
  if (seen?.hasVolumes === true) updateReport(task, { hasVolumes: true });
  if (seen?.otherImage !== undefined) updateReport(task, { otherImage: seen.otherImage });
  if (seen?.anonymous !== undefined) noteAnonymous(task, seen.anonymous);
  if (report.state === "running" && report.pause === null) {
    updateReport(task, { isFailing: false, ...conditionOf(task, seen, now) });
    return;
  }
  task.healthySinceMs = null;
  task.unhealthy = null;
  task.slowStart = null;
  task.isCutOff = false;
  updateReport(task, {
    state: "running",
    pause: null,
    attempts: report.attempts + 1,
    isFailing: false,
    ...conditionOf(task, seen, now),
    startedAtMs: Math.min(startedAtMs, now),
  });
}

/** Most tasks have no anonymous volumes. They say so only if their slot had some. */
function noteAnonymous(task: WorkerTask, targets: readonly string[]): void {
  if (targets.length === 0 && task.assignment?.hadAnonymous !== true) return;
  // An image may declare more volumes than a report can hold.
  const anonymous = targets.slice(0, MAX_VOLUMES);
  if (!same(task.report.anonymous, anonymous)) updateReport(task, { anonymous });
}

/** A task that keeps failing runs most of the time, so its message keeps the last cause. */
function conditionOf(
  task: WorkerTask,
  seen: ContainerStatus | null,
  now: Millis,
): Pick<TaskReport, "healthy" | "message" | "code"> {
  const health = healthOf(task, seen, now);
  if (health.message !== "" || task.restartNote === null) return health;
  return { ...health, code: "restarted", message: task.restartNote };
}

/**
 * After a reboot, how long a task that ran before waits for its dependencies. Then it starts
 * anyway, because the start order must not keep a service down if it could run, or if its node
 * cannot reach the manager.
 */
export const ORDER_WAIT_MS = 60_000;

const LEASE_EXPIRED =
  "stopped because its node lost contact with the manager and its lease expired";
const RESTARTS_LATER = "it restarts when the node is connected again";

const INTERRUPTED = "interrupted: its engine or its machine has stopped it";

/**
 * Called when an attempt has ended. The restart policy decides what comes next, unless the task is
 * being stopped or has ended.
 */
export function endAttempt(task: WorkerTask, end: EndedAttempt, now: Millis): void {
  if (isTerminal(task.report.state)) return addExitCode(task, end.exitCode);
  task.exitPending = false;
  task.exitCode = end.exitCode;
  task.restartNote = null;
  const { assignment, report } = task;
  noteEnd(task, end);
  const judged = withHealth(task, end, now);
  if (assignment === null || report.state === "stopping") return;
  if (task.isStoppedByLease && assignment.desired === "running") {
    const { exitCode, finishedAtMs } = end;
    const next: Partial<TaskReport> =
      assignment.startsOnce === true
        ? { state: "failed", healthy: null, pause: null, message: LEASE_EXPIRED, finishedAtMs }
        : {
            healthy: false,
            pause: "restart",
            message: withWarning(task, `${LEASE_EXPIRED}; ${RESTARTS_LATER}`),
          };
    updateReport(task, { ...next, exitCode });
    return;
  }
  settleEnd(task, assignment, judged, now);
}

function settleEnd(task: WorkerTask, assignment: Assignment, end: EndedAttempt, now: Millis): void {
  const next = restartDecision(assignment.restart, { ...end, restarts: task.restarts });
  const isInterrupted = end.isInterrupted === true;
  // The exit code of an interrupted run means nothing. A rollout would take it for a crash.
  const { exitCode } = isInterrupted ? task.report : end;
  const reason = withWarning(task, isInterrupted ? INTERRUPTED : end.reason);
  // `exited` means that the message holds nothing but the exit code.
  const code = isInterrupted || (task.isCutOff && end.code === "exited") ? "other" : end.code;
  if (next.kind === "complete") {
    updateReport(task, {
      state: "complete",
      healthy: null,
      pause: null,
      exitCode,
      message: "",
      finishedAtMs: end.finishedAtMs,
    });
  } else if (next.kind === "failed") {
    const message =
      next.attempts === 1 ? reason : `${reason}; gave up after ${next.attempts} attempts in a row`;
    updateReport(task, {
      state: "failed",
      healthy: null,
      pause: null,
      exitCode,
      message,
      code: code === "exited" && next.attempts > 1 ? "other" : code,
      finishedAtMs: end.finishedAtMs,
    });
  } else if (assignment.desired === "running") {
    task.restarts = next.restarts;
    if (isInterrupted && !end.isUnobserved) task.interruptedAtMs = end.finishedAtMs;
    if ((end.isUnobserved || isInterrupted) && assignment.isOrdered) {
      // The whole cluster may have restarted. The manager ends this wait when the services that the
      // task depends on are ready.
      backOff(task, ORDER_WAIT_MS, now);
      updateReport(task, { healthy: false, pause: "order", exitCode, message: "" });
      return;
    }
    if (isInterrupted) {
      // The pause `restart` would tell the manager that the program has ended.
      updateReport(task, { healthy: false, pause: "order", message: reason });
      return;
    }
    if (next.delayMs > 0) backOff(task, next.delayMs, now);
    const isFailing = exitCode !== 0 && isFailingAfter(task, next.restarts, now);
    if (exitCode !== 0 && !end.isUnobserved) task.restartNote = `${RESTARTED}${reason}`;
    const message = restartMessage(reason, next.delayMs);
    updateReport(task, { healthy: false, pause: "restart", isFailing, exitCode, message, code });
  }
}

/** After how many failures in a row, and after how long, a task should move to another node. */
const FAILING_AFTER = { failures: 5, ms: 30_000 } as const;

/**
 * Whether the task has failed so often and for so long that another node should run it. `failures`
 * is the number of failures in a row, including the current one.
 */
export function isFailingAfter(task: WorkerTask, failures: number, now: Millis): boolean {
  if (failures <= 1) task.failingSinceMs = now;
  const sinceMs = task.failingSinceMs ?? now;
  return failures >= FAILING_AFTER.failures && now - sinceMs >= FAILING_AFTER.ms;
}

function restartMessage(reason: string, delayMs: number): string {
  const when = delayMs === 0 ? "restarting" : `restarting in ${delayMs / 1_000} s`;
  return `${when}: ${reason}`;
}

/**
 * Adds the exit code to the report of a stopped task. The engine may answer the stop before it
 * reports the exit.
 */
export function addExitCode(task: WorkerTask, exitCode: number | null): void {
  if (!task.exitPending) return;
  task.exitPending = false;
  task.exitCode = exitCode;
  if (task.assignment !== null && task.report.state === "stopped") updateReport(task, { exitCode });
}

/**
 * Called when a task gets an assignment, and when its container was stopped or removed. If the
 * container has ended but the report still says that it runs, ends the attempt. This does not count
 * as a failure.
 */
export function endUnassigned(task: WorkerTask, now: Millis): void {
  const { report } = task;
  const down = task.container === "exited" || task.container === "absent";
  if (task.assignment === null || !down || report.state !== "running" || report.pause !== null)
    return;
  const exitCode = task.exitPending ? null : task.exitCode;
  const reason = exitCode === null ? "its container has ended" : `exited with code ${exitCode}`;
  const isInterrupted = !task.exitPending && task.wasInterrupted;
  const cause = { isUnobserved: true, isInterrupted, isRefused: false };
  const code = exitCode === null ? "other" : "exited";
  endAttempt(task, { exitCode, reason, code, ranMs: 0, ...cause, finishedAtMs: now }, now);
}

/** Whether the task's container is known to have run. */
export function hasRun(task: WorkerTask): boolean {
  return task.report.state === "running" || task.report.state === "stopping";
}
