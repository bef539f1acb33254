import type { Millis } from "../../lib/millis.ts";
import type { ContainerStatus } from "../engine.ts";
import { endAttempt, addExitCode, recordStart } from "./attempt.ts";
import type { EndedAttempt } from "./restart.ts";
import { type Run, updateReport, type WorkerTask } from "./task.ts";
import { isTerminal } from "../../state/tasks/task.ts";

/**
 * This file updates a task when the engine reports something about its container, in a list or in
 * an event. Both may be out of date when they arrive.
 */

/**
 * How old a list of containers may be when it arrives. So the effect of a step that ended within
 * this time may be missing from the list.
 */
const LIST_AGE_MS = 10_000;

/** How many ended runs are remembered. Events and lists are never so late that more are needed. */
const RUNS_KEPT = 20;

const REMOVED_REASON = "its container was removed, but not by orch";

/**
 * Called when the engine reports the container's status. `isUnobserved` says that the container may
 * have ended while orch was not running. Such an end does not count as a failure, because a reboot
 * ends every container.
 */
export function onStatus(
  task: WorkerTask,
  status: ContainerStatus,
  isUnobserved: boolean,
  now: Millis,
): void {
  task.foundSlot ??= status.slot ?? null;
  if (task.step === "remove") return;
  switch (status.state) {
    case "created":
      return;
    case "running":
      return onRunning(task, status, now);
    case "exited":
      return onExited(task, status, isUnobserved, now);
    case "gone":
      return onRemoved(task, status, isUnobserved, now);
  }
}

/**
 * Called when a list shows that the container was created but never started. Events with this state
 * are ignored, because a late event could hide a start.
 */
export function onListedAsCreated(task: WorkerTask, now: Millis): void {
  if (task.step !== null) return;
  if (!mayRun(task)) task.container = "created";
  else if (!steppedRecently(task, now)) task.container = "unknown";
}

/** Called when a list does not contain the container. */
export function onNotListed(task: WorkerTask, isUnobserved: boolean, now: Millis): void {
  if (isUnobserved && mayHaveBeenStarted(task)) task.mayLinger = true;
  if (task.step !== null || task.container === "absent") return;
  if (!steppedRecently(task, now)) onRemoved(task, null, isUnobserved, now);
  // The list may be too old to show the container. `uncertain` makes the worker create it again,
  // which is harmless, and then start it. A container that may run keeps its state, because the
  // task may have completed and must then not start again.
  else if (!mayRun(task)) task.container = "uncertain";
}

/**
 * Whether an earlier process may have left the container running. A start does not wait for the
 * disk, so the saved report may be one from before the start.
 */
function mayHaveBeenStarted({ report, leased, pendingRemoval }: WorkerTask): boolean {
  if (leased && pendingRemoval) return true;
  return report.state !== "assigned" && !isTerminal(report.state);
}

function mayRun(task: WorkerTask): boolean {
  return task.container === "running" || task.container === "unknown";
}

function steppedRecently(task: WorkerTask, now: Millis): boolean {
  return task.steppedAtMs !== null && now - task.steppedAtMs < LIST_AGE_MS;
}

function onRunning(task: WorkerTask, status: ContainerStatus, now: Millis): void {
  const { startedAtMs } = status;
  // This event is out of date, because that run has already ended.
  if (hasEnded(task, startedAtMs)) return;
  if (task.step === "stop") return;
  if (task.step === "start") task.isStartObserved = true;
  task.mayLinger = false;
  task.newestStartMs = startedAtMs;
  if (task.startBeganAtMs === null) task.foundAtMs ??= now;
  noteId(task, status);
  recordStart(task, startOf(task, status, now), now, status);
}

function noteId(task: WorkerTask, { containerId }: ContainerStatus): void {
  if (containerId !== undefined && !isTerminal(task.report.state))
    updateReport(task, { containerId });
}

function onExited(
  task: WorkerTask,
  status: ContainerStatus,
  isUnobserved: boolean,
  now: Millis,
): void {
  if (task.endedRuns.some((run) => sameRun(run, status))) {
    if (task.step === null && !mayRun(task)) task.container = "exited";
    return;
  }
  task.wasInterrupted = status.isInterrupted === true;
  if (task.endedRuns.some((run) => wasStopped(run, status))) {
    // The engine has answered the stop before it reported this exit. The container may run again.
    rememberEnd(task, status);
    return addExitCode(task, status.exitCode);
  }
  const expected = task.step === "start" || mayRun(task);
  // `found` means that the container ended while orch was not running. If the task was waiting for
  // its restart, the container had ended before, and its end was already reported.
  // The container of a resumed task has exited before the task began.
  const { state, pause } = task.report;
  const isResumed =
    task.assignment?.resumptions !== undefined && ["assigned", "preparing"].includes(state);
  const found = isUnobserved && task.container !== "exited" && pause === null && !isResumed;
  rememberEnd(task, status);
  if (!expected && !found) {
    task.container = "exited";
    addExitCode(task, status.exitCode);
    return;
  }
  // This may be the end of an earlier run, before the latest start. In that case the container may
  // be running again.
  const isKnown = status.startedAtMs !== null && status.startedAtMs === task.startBeforeMs;
  const open = task.step === "start" || task.container === "unknown";
  const stale = task.container === "running" && steppedRecently(task, now);
  const uncertain = (open || stale) && (isKnown || task.mayHaveRunBefore);
  if (task.step === "start") task.isStartObserved = true;
  task.newestStartMs = status.startedAtMs;
  noteId(task, status);
  recordStart(task, startOf(task, status, now), now);
  task.container = uncertain ? "unknown" : "exited";
  endAttempt(task, endOf(task, status, isUnobserved || task.step === "stop", now), now);
}

/**
 * Returns when the run began, by this node's clock. The engine's clock may be wrong, but the run
 * began neither before this worker told the engine to start it, nor in the future.
 */
function startOf({ startBeganAtMs }: WorkerTask, { startedAtMs }: Run, now: Millis): Millis {
  return Math.min(Math.max(startedAtMs ?? now, startBeganAtMs ?? 0), now);
}

/**
 * Returns how long the run lasted, by the engine's clock. If the result is impossible, that clock
 * was changed during the run, and this node's clock is used instead.
 */
function durationOf(
  { startBeganAtMs, foundAtMs }: WorkerTask,
  { startedAtMs, finishedAtMs }: Run,
  now: Millis,
): number {
  const seenMs = now - (startBeganAtMs ?? foundAtMs ?? now);
  if (startedAtMs === null || finishedAtMs === null) return seenMs;
  const ranMs = finishedAtMs - startedAtMs;
  const longestMs = startBeganAtMs === null ? Infinity : seenMs;
  return ranMs >= 0 && ranMs <= longestMs ? ranMs : seenMs;
}

function endOf(
  task: WorkerTask,
  status: ContainerStatus,
  isUnobserved: boolean,
  now: Millis,
): EndedAttempt {
  const { exitCode, message } = status;
  const ranMs = durationOf(task, status, now);
  const startedAtMs = startOf(task, status, now);
  const finishedAtMs = Math.min(startedAtMs + ranMs, now);
  const note = message === "" ? "" : ` (${message})`;
  const reason = exitCode === null ? `exited${note}` : `exited with code ${exitCode}${note}`;
  const isInterrupted = status.isInterrupted === true;
  const isPlain = exitCode !== null && message === "";
  const code = status.isOutOfMemory ? "out-of-memory" : isPlain ? "exited" : "other";
  const cause = { isUnobserved, isInterrupted, isRefused: false };
  return { exitCode, reason, code, ranMs, ...cause, finishedAtMs };
}

/**
 * Called when the container no longer exists. `status` is null if the container was missing from a
 * list.
 */
function onRemoved(
  task: WorkerTask,
  status: ContainerStatus | null,
  isUnobserved: boolean,
  now: Millis,
): void {
  // While the container is being created, wait for the engine's answer instead.
  if (task.step === "create") return;
  // A removal that names no run comes from a list.
  if ((status?.startedAtMs ?? null) === null && (mayRun(task) || task.step === "start"))
    task.mayLinger = true;
  if (status !== null && task.container === "running") {
    const { startedAtMs } = status;
    // This event is out of date. It is about an earlier container, whose run has already ended.
    if (hasEnded(task, startedAtMs)) return;
    // The event may be about this container, or about an earlier one that never ran. The next start
    // will show whether this container still exists.
    if (startedAtMs === null && task.step === null && steppedRecently(task, now)) {
      task.container = "unknown";
      return;
    }
    // Remember that this run has ended. Otherwise an older list could make it look as if it still
    // ran.
    rememberEnd(task, status);
  }
  // An attempt has ended only if the container was seen running.
  if (task.container !== "running" || task.step === "stop") {
    task.container = "absent";
    return;
  }
  recordStart(task, now, now);
  task.container = "absent";
  const ranMs = durationOf(task, { startedAtMs: null, finishedAtMs: null }, now);
  endAttempt(
    task,
    {
      exitCode: null,
      reason: REMOVED_REASON,
      code: "other",
      ranMs,
      isUnobserved,
      isRefused: false,
      finishedAtMs: now,
    },
    now,
  );
}

function sameRun(a: Run, b: Run): boolean {
  if (a.startedAtMs === null || a.finishedAtMs === null) return false;
  return a.startedAtMs === b.startedAtMs && a.finishedAtMs === b.finishedAtMs;
}

/** Whether both are the same run, and its end is known only from the answer to a stop. */
function wasStopped(run: Run, { startedAtMs }: Run): boolean {
  return run.finishedAtMs === null && run.startedAtMs !== null && run.startedAtMs === startedAtMs;
}

/** Whether the end of the run with this start was observed. */
function hasEnded(task: WorkerTask, startedAtMs: Millis | null): boolean {
  return startedAtMs !== null && task.endedRuns.some((run) => run.startedAtMs === startedAtMs);
}

/** Remembers that a run has ended, so that late events about it are ignored. */
export function rememberEnd(task: WorkerTask, { startedAtMs, finishedAtMs }: Run): void {
  task.endedRuns = [...task.endedRuns, { startedAtMs, finishedAtMs }].slice(-RUNS_KEPT);
}
