import { followAnonymous } from "../data/anonymous-volumes.ts";
import { followMissing } from "../data/lost-data.ts";
import type { Millis } from "../../../lib/millis.ts";
import { plain } from "../../../lib/plain.ts";
import type { CommandOf } from "../../command.ts";
import type { TaskMessage } from "../../tasks/reason.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import {
  isFaltering,
  isTerminal,
  isUp,
  MAX_MESSAGE_CHARACTERS,
  type Task,
  type TaskReport,
  TRANSITIONS,
} from "../../tasks/task.ts";
import { updateData } from "../data/volumes.ts";
import { reportCode, withoutCode } from "../../tasks/report-code.ts";
import { withPreparation } from "../../jobs/first-start.ts";
import { withActivity } from "../../tasks/active.ts";
import { predates } from "../../replay-rules.ts";

/** A task that has been well for this long is in no crash loop. */
const LONG_RUN_MS = 600_000;

/**
 * Stores what a worker reports about its own tasks. Reports that are out of date are skipped: those
 * about a task of another node, about an ended task, or with an earlier state. Returns whether
 * anything changed.
 */
export function applyReports(
  tables: Tables,
  command: CommandOf<"task-reports">,
  change: Change,
): boolean {
  let changed = false;
  for (const report of command.reports) {
    const task = tables.tasks.all.get(report.task);
    if (task === undefined || task.node !== command.node || !fits(task, report)) continue;
    const merged = withActivity(
      merge(task, report, change),
      report.isActive === true,
      change.timeMs,
    );
    if (isEqual(task, merged)) continue;
    const forgives =
      !predates(tables.cluster.featureLevel, "forgiven-attempts") &&
      hasRunLong(task, change.timeMs);
    const marked = !predates(tables.cluster.featureLevel, "first-start")
      ? withPreparation(merged)
      : merged;
    const next = forgives ? { ...marked, forgivenAttempts: task.attempts - 1 } : marked;
    tables.putTask(next, change, eventMessage(task, next));
    if (next.spec.volumes.length > 0) updateData(tables, next, change);
    followAnonymous(tables, next, change);
    followMissing(tables, task, next);
    changed = true;
  }
  return changed;
}

function fits(task: Task, report: TaskReport): boolean {
  if (report.resumptions !== task.resumptions) return false;
  if (report.state === task.state) return !isTerminal(task.state);
  return TRANSITIONS[task.state].includes(report.state);
}

/** Whether a task that has started again has now been well for long. */
function hasRunLong(task: Task, nowMs: Millis): boolean {
  const isWell = isUp(task) && task.pause === null;
  return task.attempts > 1 && isWell && nowMs - (task.startedAtMs ?? nowMs) >= LONG_RUN_MS;
}

function merge(task: Task, report: TaskReport, change: Change): Task {
  const startedAtMs = startOf(task, report, change.timeMs);
  return {
    ...withoutCode(task),
    state: report.state,
    healthy: report.healthy,
    pause: report.pause,
    attempts: report.attempts,
    // A task that was told to stop because it was failing may have started once more.
    isFailing: report.isFailing || (task.isFailing && task.desired === "stopped"),
    exitCode: report.exitCode,
    ...(report.hasVolumes && { hasVolumes: true }),
    ...(report.containerId !== undefined && { containerId: report.containerId }),
    message: plain(report.message).slice(0, MAX_MESSAGE_CHARACTERS),
    startedAtMs,
    finishedAtMs: isTerminal(report.state)
      ? endOf(report, startedAtMs ?? task.createdAtMs, change.timeMs)
      : null,
    modifiedIndex: change.index,
    ...(report.anonymous !== undefined && { anonymous: report.anonymous }),
    ...(report.listens !== undefined && { listens: report.listens }),
    ...(report.code !== undefined && { code: report.code }),
    ...(report.otherImage !== undefined && { otherImage: report.otherImage }),
    ...(report.wasCutOff && { cutOffAtMs: task.cutOffAtMs ?? change.timeMs }),
  };
}

/** Returns when the latest attempt began. It changes only with the number of attempts. */
function startOf(task: Task, report: TaskReport, nowMs: Millis): Millis | null {
  const isKnown = task.startedAtMs !== null && report.attempts === task.attempts;
  if (isKnown || report.startedAtMs === null) return task.startedAtMs;
  return between(task.createdAtMs, report.startedAtMs, nowMs);
}

/**
 * Returns when the task ended. A rejected task gets the time of the command, because the wait
 * before the slot's next task begins at this time.
 */
function endOf(report: TaskReport, startMs: Millis, nowMs: Millis): Millis {
  if (report.state === "rejected") return nowMs;
  return between(startMs, report.finishedAtMs ?? nowMs, nowMs);
}

/**
 * Limits a time that a worker reports. The worker may not have known the cluster clock when it sent
 * the report.
 */
function between(earliestMs: Millis, timeMs: Millis, latestMs: Millis): Millis {
  return Math.min(Math.max(earliestMs, timeMs), latestMs);
}

function isEqual(a: Task, b: Task): boolean {
  return (
    a.state === b.state &&
    a.healthy === b.healthy &&
    a.isActive === b.isActive &&
    a.pause === b.pause &&
    a.hasVolumes === b.hasVolumes &&
    a.cutOffAtMs === b.cutOffAtMs &&
    a.anonymous?.length === b.anonymous?.length &&
    a.containerId === b.containerId &&
    a.otherImage === b.otherImage &&
    (a.listens === b.listens || String(a.listens) === String(b.listens)) &&
    a.attempts === b.attempts &&
    a.isFailing === b.isFailing &&
    a.exitCode === b.exitCode &&
    a.message === b.message
  );
}

/** Returns the message of the event about this change, or null if the change needs no event. */
function eventMessage(before: Task, after: Task): TaskMessage | null {
  if (before.state !== after.state) return after.message;
  if (before.attempts === after.attempts && before.healthy === after.healthy) {
    if (before.isActive !== after.isActive) return after.isActive ? "active" : "no longer active";
    // The manager finds the changes of the overlay through events.
    if (after.address !== null && before.pause !== after.pause) return after.message;
    if (isFaltering(before) && after.message === "") return "healthy";
    // A pull gets only one event, because progress events would push out all others.
    const isProgress = reportCode(after) === "pulling" || after.message === "";
    if (reportCode(before) === "pulling" && isProgress) return null;
    return before.message === after.message ? null : after.message;
  }
  if (after.message !== "") return after.message;
  if (before.attempts !== after.attempts) return `attempt ${after.attempts}`;
  return after.healthy === false ? "unhealthy" : "healthy";
}
