import { assert, present } from "../../lib/assert.ts";
import { backoffMs } from "../../lib/backoff.ts";
import type { Fault } from "../../lib/errors.ts";
import type { Millis } from "../../lib/millis.ts";
import { isTerminal } from "../../state/tasks/task.ts";
import { pinnedTo } from "../../state/jobs/other-image.ts";
import { engineVolumeName } from "../../state/tasks/volume.ts";
import type { ContainerSpec, EngineStep, StepOutcome } from "../engine.ts";
import { endAttempt, endUnassigned, hasRun, isFailingAfter, recordStart } from "./attempt.ts";
import type { Assignment } from "./checkpoint.ts";
import { rememberEnd } from "./observation.ts";
import { mayHaveStarted } from "./one-start.ts";
import type { Explanation, Goal, StepKind, WorkerTask } from "./task.ts";
import {
  advance,
  updateReport,
  endBackOff,
  goalOf,
  backOff,
  lastExplanation,
  newTask,
  setUnseen,
  withWarning,
} from "./task.ts";
import { endPull } from "./pulls.ts";
import type { ReportCode } from "../../state/tasks/report-code.ts";
import { noteStop } from "./first-start.ts";

/**
 * This file updates a task when it gets or loses its assignment, and when a step begins or ends.
 */

/**
 * The delay before retrying a step that the engine did not answer. It doubles each time, up to
 * MAX_RETRY_MS.
 */
const FIRST_RETRY_MS = 1_000;
const MAX_RETRY_MS = 30_000;
/** This many retries take 15 s. */
const PULL_RETRIES = 4;

/**
 * The delay before retrying the stop of a leased task. It is short, because the task must end
 * before its replacement starts on another node.
 */
const LEASED_RETRY_MS = 250;

/** Gives the task a new or changed assignment. */
export function applyAssignment(task: WorkerTask, assignment: Assignment, now: Millis): void {
  const before = goalOf(task);
  const isNew = task.assignment === null;
  // A new manager drains a task again, although the earlier one may have told it to stop.
  const isStopped = task.assignment?.desired === "stopped" && assignment.desired === "running";
  task.assignment = isStopped ? { ...assignment, desired: "stopped" } : assignment;
  task.job = assignment.container.job;
  task.spec = assignment.container;
  task.pendingRemoval = false;
  task.nextProbeMs = 0;
  task.graceMs = assignment.container.stopGraceMs;
  task.leased = assignment.leased;
  // The health check may have failed before the restart policy was known.
  if (assignment.restart.condition === "none") task.unhealthy = null;
  const { released } = assignment;
  const isReleased = task.report.pause === "order" && (released ?? 0) >= task.report.attempts;
  if (before !== goalOf(task) || isReleased) endBackOff(task);
  if (isNew && task.report.state !== "assigned") task.changed = true;
  if (isNew && task.step === null) endUnassigned(task, now);
}

/** Lets an ended task begin again with its container. Only what the engine knows of it stays. */
export function resume(task: WorkerTask, assignment: Assignment): void {
  const { step, isProbed, testedAttempt, steppedAtMs, endedRuns, newestStartMs } = task;
  const kept = { step, isProbed, testedAttempt, steppedAtMs, endedRuns, newestStartMs };
  // The step `create` finds the container, and makes the checks that a new one would get.
  const container = task.container === "exited" ? "uncertain" : task.container;
  Object.assign(task, newTask(task.id, assignment, null), kept, { container });
}

/**
 * Called when the task's assignment is withdrawn. From now on, the goal is to remove its container.
 */
export function markForRemoval(task: WorkerTask): void {
  if (task.pendingRemoval) return;
  task.pendingRemoval = true;
  task.assignment = null;
  endBackOff(task);
}

/** A failure that has passed would hide from users which service the task waits for. */
export function completePreparation(task: WorkerTask): void {
  if (task.report.state === "preparing") updateReport(task, { message: "", isFailing: false });
}

/** Reports a task as stopped once its container has ended. */
export function completeStop(task: WorkerTask, now: Millis): void {
  assert(
    goalOf(task) === "stop" && task.step === null,
    "a task is reported as stopped only when no step is in flight",
  );
  updateReport(task, {
    state: "stopped",
    healthy: null,
    pause: null,
    exitCode: task.exitPending ? null : task.exitCode,
    ...stopExplanation(task),
    finishedAtMs: now,
  });
  endBackOff(task);
}

/** A task that was failing keeps the reason, so that people can see why it was moved. */
function stopExplanation(task: WorkerTask): Explanation {
  if (task.report.isFailing) return lastExplanation(task);
  return {
    message: task.report.attempts > 0 ? withWarning(task, "") : "stopped before it was started",
  };
}

function wantsContainer(goal: Goal): boolean {
  return goal === "run" || goal === "prepare";
}

/** Notes that a step is in flight, and returns it for the engine. */
export function beginStep(task: WorkerTask, kind: StepKind, now: Millis): EngineStep {
  assert(task.step === null, `task ${task.id} has a step in flight`);
  const goal = goalOf(task);
  task.step = kind;
  task.waitUntilMs = null;
  task.isStartObserved = false;
  if (kind === "start") {
    task.isStoppedByLease = false;
    task.startBeganAtMs = now;
    task.startBeforeMs = task.newestStartMs;
    task.mayHaveRunBefore = task.container === "unknown";
    task.foundAtMs = null;
  }
  if (wantsContainer(goal) && kind === "create") advance(task, "preparing");
  if (goal === "run" && kind === "start") advance(task, "starting");
  if (kind === "stop") noteStop(task);
  if (goal === "stop") advance(task, "stopping");
  if (kind === "create") {
    const { container } = present(task.assignment, "only an assigned task is created");
    if (!hasRun(task)) return { kind, spec: container };
    return { kind, spec: { ...requiringData(container), ...pinnedTo(task.report.otherImage) } };
  }
  const of = task.isLeftover ? { task: task.id, isLeftover: true as const } : { task: task.id };
  if (kind === "stop") return { kind, ...of, graceMs: task.graceMs };
  if (kind === "start" && task.assignment?.startsOnce) return { kind, ...of, isOnce: true };
  return { kind, ...of };
}

/** Called when the engine has answered the step in flight. */
export function endStep(task: WorkerTask, kind: StepKind, outcome: StepOutcome, now: Millis): void {
  assert(
    task.step === kind,
    `task ${task.id}: a ${kind} ended, but ${task.step ?? "nothing"} was in flight`,
  );
  task.step = null;
  task.steppedAtMs = now;
  endPull(task);
  if (outcome.kind === "failed") return failStep(task, kind, outcome.fault, now);
  task.retries = 0;
  switch (kind) {
    case "create":
      if (task.spec?.isCheck === true) return completeCheck(task, now);
      // If the container existed already, the event stream may have reported a newer state. Keep
      // that state.
      if (task.container === "absent" || task.container === "uncertain")
        // A stop would remove a container that has never run, but a resumed one has its files.
        task.container = task.assignment?.resumptions === undefined ? "created" : "exited";
      return;
    case "start":
      return completeStart(task, now);
    case "stop":
      task.mayLinger = false;
      if (task.container !== "absent") task.container = "exited";
      // A late event may still say that this run is healthy.
      rememberEnd(task, { startedAtMs: task.newestStartMs, finishedAtMs: null });
      return endUnassigned(task, now);
    case "remove":
      task.container = "absent";
      return endUnassigned(task, now);
  }
}

function completeCheck(task: WorkerTask, now: Millis): void {
  task.container = "absent";
  if (wantsContainer(goalOf(task)))
    updateReport(task, { state: "complete", message: "", finishedAtMs: now });
}

function completeStart(task: WorkerTask, now: Millis): void {
  if (task.isStartObserved) return;
  // An event may have reported a removal. But it may have been about an earlier container, so the
  // container that was just started may be running.
  const gone = task.container === "absent";
  recordStart(task, now, now);
  if (gone) task.container = "unknown";
}

function failStep(task: WorkerTask, kind: StepKind, reason: Fault, now: Millis): void {
  const refused = reason.code === "image-missing" || reason.code === "engine-refused";
  if (kind === "create") {
    // The event stream has shown that the container was started, so the answer is wrong or late.
    if (task.container === "running" || task.container === "exited") return;
    task.container = "uncertain";
    if (refused || givesUpPull(task, reason)) return attemptRefused(task, reason, now);
  }
  if (kind === "start") {
    // The container may have run, even if it is gone by now.
    if (!refused && task.assignment?.startsOnce === true && !isTerminal(task.report.state))
      updateReport(task, { startedAtMs: task.report.startedAtMs ?? task.startBeganAtMs });
    // The event stream has already reported what happened, so this answer adds nothing.
    if (task.isStartObserved || task.container === "absent") return;
    if (refused) {
      task.container = hasRun(task) ? "uncertain" : "created";
      return attemptRefused(task, reason, now);
    }
    task.container = "unknown";
    // The container may have run and written data, so the task counts as started.
    updateReport(task, { startedAtMs: task.report.startedAtMs ?? task.startBeganAtMs });
  }
  // The container was removed while it was being stopped, so the attempt is over.
  if (kind === "stop" && task.container === "absent" && !task.mayLinger)
    return endUnassigned(task, now);
  const isUrgent = task.leased && kind === "stop";
  const retryMs = backoffMs(FIRST_RETRY_MS, task.retries, MAX_RETRY_MS);
  backOff(task, isUrgent ? LEASED_RETRY_MS : retryMs, now);
  task.retries += 1;
  const goal = goalOf(task);
  const isAttempt = wantsContainer(goal) && (kind === "create" || kind === "start");
  if (goal !== "stop" && !isAttempt) return;
  if (isAttempt) setUnseen(task, true);
  // The message does not say when the next attempt is. Otherwise each attempt would cause another
  // report.
  const message = withHint(`${reason.message}; trying again`, reason);
  updateReport(task, {
    message,
    ...(isAttempt && { isFailing: isFailingAfter(task, task.retries, now) }),
  });
}

/**
 * Whether a task has waited long enough for a busy registry, because another node may have its
 * image. A check or a task on trial keeps waiting, because its deadline ends the wait.
 */
function givesUpPull(task: WorkerTask, { details }: Fault): boolean {
  const hasDeadline = task.assignment?.probe === "often" || task.spec?.isCheck === true;
  return "image" in details && !hasDeadline && task.retries >= PULL_RETRIES;
}

/**
 * Called when the engine refuses to create or start the container. A task that has never run
 * becomes `rejected`. Otherwise the refusal counts as a failed attempt.
 */
function attemptRefused(task: WorkerTask, reason: Fault, now: Millis): void {
  task.retries = 0;
  if (!wantsContainer(goalOf(task))) return;
  const attempts = task.report.attempts + 1;
  const code = refusalCode(reason);
  if (!hasRun(task) && !mayHaveStarted(task)) {
    const message = withHint(reason.message, reason);
    updateReport(task, { state: "rejected", attempts, message, code, finishedAtMs: now });
    return;
  }
  updateReport(task, { attempts });
  endAttempt(
    task,
    {
      exitCode: null,
      reason: reason.message,
      code,
      ranMs: 0,
      isUnobserved: false,
      isRefused: true,
      finishedAtMs: now,
    },
    now,
  );
}

function refusalCode({ code, details }: Fault): ReportCode | "other" {
  if (code === "image-missing" || "image" in details) return "image-missing";
  if ("isPathMissing" in details) return "path-missing";
  if ("isAnonymousMissing" in details) return "anonymous-missing";
  return "volume" in details ? "volume-missing" : "other";
}

/** Appends the fault's hint to the message, because a report has no field for hints. */
function withHint(message: string, { hint }: Fault): string {
  return hint === "" ? message : `${message}. ${hint}`;
}

/**
 * Returns the container of a task that has run before, changed so that its data must already exist.
 * The manager requires this only for the data of earlier tasks.
 */
function requiringData(given: ContainerSpec): ContainerSpec {
  const { seeds: _seeds, edits: _edits, ...container } = given;
  const usedVolumes = container.volumes.flatMap((volume) =>
    volume.kind === "named" && !volume.shared ? engineVolumeName(container.job, volume) : [],
  );
  return { ...container, usedVolumes, newMounts: [] };
}
