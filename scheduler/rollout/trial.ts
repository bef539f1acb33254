import type { Millis } from "../../lib/millis.ts";
import { isPassedCheck } from "../../state/tasks/check-task.ts";
import { MONITOR_MS, type RolloutFailure } from "../../state/jobs/rollout.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { isLive, isUp, type Task } from "../../state/tasks/task.ts";
import type { Wait } from "../start-order.ts";
import { mayRetry } from "../reconcile.ts";
import {
  isInFirstStart,
  patienceMs,
  UNFINISHED_START,
  wasCutOff,
} from "../../state/jobs/first-start.ts";
import { reportCode } from "../../state/tasks/report-code.ts";

/* Judges the new tasks of rollouts and moves. */

/** What the new tasks of a service are judged by. */
export interface Terms {
  readonly service: ServiceSpec;
  /** The dependency that is not ready, or null. */
  readonly wait: Wait | null;
  /** Whether they replace a version that keeps running. Then even exit code 0 is a failure. */
  readonly mustLast: boolean;
}

/**
 * Returns when a task passes its trial if it stays as it is. Null if it is not up. `isProven`:
 * whether another task of its version has passed. If none has, even a healthy task must last a few
 * seconds, because a version that dies soon could otherwise replace all tasks before it does.
 */
export function passesAt(task: Task, monitorMs: number, isProven: boolean): Millis | null {
  if (isSuccess(task)) return 0;
  if (!isUp(task)) return null;
  if (task.healthy === null) return startOf(task) + monitorMs;
  return isProven ? 0 : startOf(task) + Math.min(monitorMs, MONITOR_MS);
}

export function startOf({ startedAtMs, createdAtMs }: Task): Millis {
  return startedAtMs ?? createdAtMs;
}

/** Returns when a task fails if it is not up by then. Infinity while a dependency is on its way. */
export function deadlineOf(task: Task, { service, wait }: Terms): Millis {
  const isStuck = wait !== null && (wait.isPending || wait.trouble !== "");
  if (task.released === null && task.node !== null && !isStuck) return Infinity;
  return (task.releasedAtMs ?? task.createdAtMs) + patienceMs(service);
}

/** Returns how a new task has failed, or null. The loss of its node is not its failure. */
export function failureOf(task: Task, terms: Terms, now: Millis): RolloutFailure | null {
  const { slot, state, message: detail, trial } = task;
  if (task.desired === "stopped") return null;
  if (state === "rejected") return mayRetry(task) ? null : { slot, cause: "rejected", detail };
  if (isPassedCheck(task)) return null;
  // A server that ends is broken, even with exit code 0, if it was to replace one that runs.
  const mustRun = terms.mustLast || (trial !== undefined && !isSuccess(task));
  if (state === "failed" || (state === "complete" && mustRun))
    return { slot, cause: "ended", detail };
  if (!isLive(task)) return null;
  // A run that the engine or the machine has interrupted leaves no exit code.
  const hasExited = task.attempts > 1 && task.exitCode !== null;
  // The message of a later run no longer warns.
  if (trial !== undefined && hasExited && wasCutOff(task))
    return { slot, cause: "ended", detail: UNFINISHED_START };
  if (task.pause === "restart" || (trial !== undefined && hasExited))
    return { slot, cause: state === "running" ? "ended" : "rejected", detail: warning(task) };
  const isLate = trial !== undefined && !isUp(task) && now >= deadlineOf(task, terms);
  if (!isLate) return null;
  const isCutOff = isInFirstStart(task) && typeof detail === "string";
  return { slot, cause: "deadline", detail: isCutOff ? `${UNFINISHED_START}; ${detail}` : detail };
}

/** A worker reports a plain exit if it was an earlier task that was cut off. */
function warning(task: Task): Task["message"] {
  const { message, cutOffAtMs } = task;
  const isUntold = cutOffAtMs !== undefined && reportCode(task) === "exited";
  return isUntold && typeof message === "string" ? `${message}; ${UNFINISHED_START}` : message;
}

function isSuccess({ state, spec }: Task): boolean {
  return state === "complete" && spec.restart.condition === "none";
}
