import type { Millis } from "../../lib/millis.ts";
import { writesData } from "./update-order.ts";
import type { ServiceSpec } from "../spec.ts";
import { reportCode } from "../tasks/report-code.ts";
import type { Task } from "../tasks/task.ts";

/*
 * A first start lasts from the start of a container with data until its first passed health check.
 * A database imports, recovers or converts its files in that time, with its port closed. After an
 * interruption it may skip the rest of that work, and then look healthy.
 */

/** The default of `progress_deadline`. A node may need minutes to pull a large image. */
export const PROGRESS_DEADLINE_MS = 600_000;

export const UNFINISHED_START = "its start did not finish, so its volume may be incomplete";

/** The official database images import the files of this folder at their first start. */
export const IMPORT_FOLDER: RegExp = /^\/docker-entrypoint-initdb\.d(?:\/|$)/;

/** SIGKILL and SIGTERM. */
export const KILL_EXIT_CODES: ReadonlySet<number> = new Set([137, 143]);

/** Returns the service's `progress_deadline`, or its default. */
export function patienceMs({
  progressDeadlineMs,
  health,
}: Pick<ServiceSpec, "progressDeadlineMs" | "health">): number {
  return progressDeadlineMs ?? PROGRESS_DEADLINE_MS + (health?.startPeriodMs ?? 0);
}

export function isInFirstStart(task: Task): boolean {
  if (task.state !== "running" || task.healthy !== false || task.pause !== null) return false;
  return hasData(task) && reportCode(task) === "not-healthy-yet";
}

export function hasData({ hasVolumes, spec }: Task): boolean {
  return hasVolumes === true || writesData(spec);
}

/** A worker that has just started reports the exit code before it reports the cut-off. */
export function wasCutOff({ cutOffAtMs, isPreparing, exitCode }: Task): boolean {
  return cutOffAtMs !== undefined || (isPreparing === true && KILL_EXIT_CODES.has(exitCode ?? 0));
}

/** Keeps `isPreparing` in step with a report. */
export function withPreparation(task: Task): Task {
  if (task.isPreparing && task.healthy === true) {
    const { isPreparing: _, ...prepared } = task;
    return prepared;
  }
  // The check of a replica in a set says whether it has all data.
  const begins = task.attempts <= 1 && isInFirstStart(task) && task.spec.active === undefined;
  return begins ? { ...task, isPreparing: true } : task;
}

/** Until when an automatic rollback leaves the task alone. One that has crashed is not spared. */
export function sparedUntilMs(task: Task): Millis {
  const hasFailed = task.exitCode !== null || task.cutOffAtMs !== undefined;
  if (hasFailed || !isInFirstStart(task)) return 0;
  return (task.releasedAtMs ?? task.createdAtMs) + patienceMs(task.spec);
}
