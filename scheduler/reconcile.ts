import { unreachable } from "../lib/assert.ts";
import { backoffMs } from "../lib/backoff.ts";
import type { Millis } from "../lib/millis.ts";
import { isPassedCheck } from "../state/tasks/check-task.ts";
import { type Job, serviceVersion } from "../state/jobs/job.ts";
import { homeOf, isAway as hasLeft, outlivesNode } from "../state/tasks/maintenance.ts";
import { isSpentStep } from "../state/tasks/one-start.ts";
import { retryVersionOf } from "../state/jobs/second-starts.ts";
import type { Reason } from "../state/tasks/reason.ts";
import type { ServiceSpec } from "../state/spec.ts";
import { firstSlots, type SlotSet, surplusReason } from "./slots.ts";
import { isLive, isSuccessor, isTerminal, type Task } from "../state/tasks/task.ts";
import { failedNodes, type FailedNodes, NO_FAILED_NODES } from "./failed-nodes.ts";
import {
  hasOldVersion,
  isOutdated,
  isStartedBy,
  mayAdvance,
  openRollout,
  versionAfter,
} from "../state/jobs/rollout.ts";

/** How many ended tasks a slot keeps besides its newest task. */
const HISTORY_KEPT = 2;
/**
 * How long an ended task is kept, with its container and its output. If a job fails or is stopped
 * on a Friday evening, somebody can still read its output on Monday.
 */
export const HISTORY_MS = 72 * 3_600_000;
/** The wait before a rejected task is replaced. Each further rejection doubles it. */
const REJECTED_WAIT_MS = 1000;
/**
 * A slot gets at most HISTORY_KEPT + 1 new tasks within this time, unless the last one was lost.
 * Otherwise a job that is changed again and again would fill the log with tasks that hardly run.
 * Three rejections in a row take as long.
 */
const BURST_MS = 7 * REJECTED_WAIT_MS;
const REJECTED_WAIT_MAX_MS = 60_000;
/**
 * The shortest wait before a completed task is replaced. Without it, a task that ends immediately
 * would be replaced in a tight loop.
 */
const COMPLETE_WAIT_MIN_MS = 1000;

/** A rejected task is tried again this often, because only some nodes may lack its image. */
export const RETRIES = 2;
/** A rejection that took this long is not tried again while the slot is empty. */
export const SLOW_REJECTION_MS = 5_000;

type Slots = ReadonlyMap<number, readonly Task[]>;

/** A slot that needs a placed task and has none. */
export interface PlacementRequest {
  readonly slot: number;
  /** The slot's pending task. Null if a new task must be created. */
  readonly pending: Task | null;
  /** The slot's newest task if a new one must be created, otherwise null. */
  readonly previous: Task | null;
  readonly rejections: number;
  /**
   * Before this time, the slot gets a task only on a node where the service has not failed. 0 means
   * that any node may be used.
   */
  readonly retryAtMs: Millis;
}

/** The difference between the desired and the actual state of one service. */
export interface ServiceDiff {
  readonly stops: { readonly task: Task; readonly reason: Reason }[];
  /** Tasks with an unknown outcome that are given up, because they are in the way. */
  readonly losses: Task[];
  /** Sorted by slot, but slots in their turn of a rollout and pending tasks come first. */
  readonly placements: PlacementRequest[];
  /** The slots that get the old version, because their turn in a rollout has not come. */
  readonly returns: PlacementRequest[];
  /** Whether a rollout or a move has work to do. scheduler/rollout/ plans it. */
  isReplacing: boolean;
  readonly forgets: Task[];
  /** Tasks that fail again and again on their nodes. They should move if another node fits. */
  readonly failing: Task[];
  /** The nodes on which tasks of the service could not run lately. */
  readonly failedNodes: FailedNodes;
  /** When the earliest delayed replacement is due. Null if there is none. */
  wakeAtMs: Millis | null;
}

/**
 * Compares a service that should run with the tasks in its slots. `mayUpdate`: whether tasks of an
 * earlier version may be replaced now. They keep running while a dependency of the new version is
 * not ready.
 */
export function reconcile(
  job: Job,
  service: ServiceSpec,
  slots: Slots,
  now: Millis,
  { mayUpdate, wanted }: { readonly mayUpdate: boolean; readonly wanted: SlotSet },
): ServiceDiff {
  const version = serviceVersion(job, service.name);
  const diff = newDiff(failedNodes(slots.values(), version, now));
  const fresh: PlacementRequest[] = [];
  const rollout = openRollout(job, service.name);
  const desired = { job, service, version, now };
  diff.isReplacing = rollout !== null;
  let seen = 0;
  for (const slot of wanted) {
    const tasks = slots.get(slot);
    const newest = tasks?.at(-1);
    if (tasks === undefined || newest === undefined) {
      const list = versionAfter(job, service, undefined).spec === service ? fresh : diff.returns;
      list.push({ slot, pending: null, previous: null, rejections: 0, retryAtMs: 0 });
      continue;
    }
    seen += 1;
    const check = tasks.findLast((task) => isNeededCheck(job, task, newest));
    collectHistory(diff, check ? tasks.filter((task) => task !== check) : tasks, NEEDED_MS, now);
    diff.isReplacing ||= (newest.moving ?? newest.trial) !== undefined || tasks.some(isSuccessor);
    if (outlivesNode(tasks)) continue;
    if (isTerminal(newest.state)) settleEnded(diff, fresh, tasks, newest, desired);
    else if (newest.desired === "stopped") continue;
    else if (newest.state === "pending") waitOn(diff, newest, version, job);
    else if (newest.version >= version) {
      if (newest.isFailing) diff.failing.push(newest);
    } else if (newest.released === null || (rollout === null && mayUpdate)) {
      // The task was never started, does not serve, or is of a kind that has no rollouts.
      diff.stops.push({ task: newest, reason: outdatedBy(job) });
    }
  }
  diff.placements.push(...fresh);
  if (slots.size > seen)
    for (const tasks of surplus(slots, wanted)) {
      stopAll(diff, tasks, surplusReason(service));
      collectHistory(diff, tasks, NOT_NEEDED_MS, now);
    }
  return diff;
}

/** Whether the task is a check that says where the replacement of `current` goes. */
function isNeededCheck(job: Job, task: Task, current: Task): boolean {
  if (!isPassedCheck(task) || task.previous !== current.id) return false;
  const isDue = current.moving !== undefined || isOutdated(job, current);
  return current.hasTurn === true || (isLive(current) && isDue);
}

interface Stop {
  readonly reason: Reason;
  /** Whether the tasks must keep running until the tasks that depend on them have stopped. */
  readonly isHeld: boolean;
  /** Whether the task's node is down, so that it cannot confirm a stop. */
  readonly isAway: (task: Task) => boolean;
  readonly now: Millis;
}

/** Returns the difference for a service that was stopped or removed from its job. */
export function diffStopped(
  job: Job,
  service: string,
  slots: Slots,
  { reason, isHeld, isAway, now }: Stop,
): ServiceDiff {
  const diff = newDiff(NO_FAILED_NODES);
  const mayStart = job.stopped.includes(service);
  for (const tasks of surplus(slots, firstSlots(0))) {
    if (!isHeld) stopAll(diff, tasks, reason);
    if (!isHeld)
      diff.losses.push(...tasks.filter((task) => !isTerminal(task.state) && isAway(task)));
    // The record says that the service has completed, so that it does not run again if its job is
    // started again. Or it keeps the container in which the service will go on.
    const last = mayStart ? tasks.at(-1) : undefined;
    const keptMs =
      last?.state === "complete" || last?.keepsContainer === true ? NEEDED_MS : NOT_NEEDED_MS;
    collectHistory(diff, tasks, job.removing ? REMOVED_MS : keptMs, now);
  }
  return diff;
}

export function newDiff(failed: FailedNodes): ServiceDiff {
  return {
    stops: [],
    losses: [],
    placements: [],
    returns: [],
    forgets: [],
    failing: [],
    failedNodes: failed,
    isReplacing: false,
    wakeAtMs: null,
  };
}

function outdatedBy(job: Job): Reason {
  return { code: "outdated", version: job.version };
}

function waitOn(diff: ServiceDiff, task: Task, version: number, job: Job): void {
  const isOld = hasOldVersion(job, task);
  if (task.version < version && !isOld) {
    // The task was never placed, so replacing it interrupts nothing.
    diff.stops.push({ task, reason: outdatedBy(job) });
    return;
  }
  const { slot, rejections } = task;
  const list = isOld ? diff.returns : diff.placements;
  list.push({ slot, pending: task, previous: null, rejections, retryAtMs: 0 });
}

interface DesiredService {
  readonly job: Job;
  readonly service: ServiceSpec;
  /** The job's version that last changed the spec. Tasks of earlier versions are outdated. */
  readonly version: number;
  readonly now: Millis;
}

/** Handles a slot whose newest task has ended. */
function settleEnded(
  diff: ServiceDiff,
  fresh: PlacementRequest[],
  tasks: readonly Task[],
  newest: Task,
  desired: DesiredService,
): void {
  const { job, service, now } = desired;
  const next = versionAfter(job, service, newest);
  // An earlier version may have left a second task in the slot.
  if (next.spec.partition === "at-most-one" && tasks.some(({ state }) => !isTerminal(state)))
    return;
  const isReturn = next.version < desired.version;
  const isSame = isReturn ? hasOldVersion(job, newest) : newest.version >= desired.version;
  const jobVersion = isReturn && newest.state === "failed" ? 0 : retryVersionOf(job, newest);
  const hasTurn = newest.hasTurn === true && !isSpentStep(newest);
  const wantedMs = isSame && !hasTurn ? replaceAt(newest, next.spec, jobVersion) : 0;
  if (wantedMs === null) return;
  // The way back to a version that worked must not wait for the failures of another one.
  const isRescue =
    !isSame &&
    (isReturn || openRollout(job, service.name)?.failure !== null) &&
    newest.trial !== undefined;
  const isGoingHome = homeOf(tasks) !== null;
  const dueMs = isRescue || isGoingHome ? 0 : Math.max(wantedMs, burstEndsAt(tasks, newest));
  const mustWait = dueMs > now;
  // A rejected task may be replaced immediately on a node that has not been tried yet.
  const isRetry = newest.state === "rejected" && isSame;
  // The rollout must see its failure. Otherwise the slot stays empty until each node has tried.
  if (isRetry && !isReturn && failsRollout(job, newest)) return;
  if (isSame && !isReturn && hasFailedInRollout(job, newest)) return;
  if (isRetry && failsMove(job, newest)) return;
  if (mustWait && (!isRetry || isReturn)) {
    diff.wakeAtMs = Math.min(diff.wakeAtMs ?? dueMs, dueMs);
    return;
  }
  const request = {
    slot: newest.slot,
    pending: null,
    previous: newest,
    rejections: isRetry ? newest.rejections + 1 : 0,
    retryAtMs: mustWait ? dueMs : 0,
  };
  if (isReturn) diff.returns.push(request);
  // Otherwise a pending task could take the room that this slot has just freed.
  else if (newest.hasTurn === true) diff.placements.unshift(request);
  else fresh.push(request);
}

function failsRollout(job: Job, rejected: Task): boolean {
  const { trial, desired, service, slot } = rejected;
  const isJudged = trial === "alone" && desired === "running";
  return isJudged && mayAdvance(openRollout(job, service), slot) && !mayRetry(rejected);
}

/** A scaling gives failed tasks another try, which must not hide them from their rollout. */
function hasFailedInRollout(job: Job, task: Task): boolean {
  const rollout = openRollout(job, task.service);
  const hasFailed = task.state === "failed" && task.desired === "running";
  return hasFailed && mayAdvance(rollout, task.slot) && isStartedBy(rollout, job, task);
}

/** Whether the failure of a move must be recorded first, because it says where the slot goes. */
function failsMove(job: Job, rejected: Task): boolean {
  const { id, desired, service, slot, moveFailure } = rejected;
  const isNews = hasLeft(rejected) && desired === "running" && moveFailure?.task !== id;
  return isNews && !mayAdvance(openRollout(job, service), slot);
}

/**
 * Returns when the slot of this ended task gets a new task of the same version. 0 means
 * immediately, and null means never.
 */
export function replaceAt(task: Task, service: ServiceSpec, jobVersion: number): Millis | null {
  if (task.mustRestart === true) return 0;
  if (isSpentStep(task)) return task.version < jobVersion ? 0 : null;
  const { condition, delayMs } = service.restart;
  const endMs = task.finishedAtMs ?? 0;
  switch (task.state) {
    case "complete":
      return condition === "any" ? endMs + Math.max(delayMs, COMPLETE_WAIT_MIN_MS) : null;
    // The worker has used up all restarts. Only a new version of the job replaces the task.
    case "failed":
      return task.version < jobVersion ? 0 : null;
    case "stopped":
      if (task.moving !== undefined) return 0;
      if (task.preempted !== undefined) return 0;
      // The task was moved before it ever ran, so replacing it does not count as a restart.
      if (task.isFailing && task.startedAtMs === null) return 0;
      return condition === "none" && task.version >= jobVersion ? null : 0;
    case "rejected":
      return rejectionEndsAt(task);
    case "lost":
    case "orphaned":
      return 0;
    case "pending":
    case "assigned":
    case "preparing":
    case "starting":
    case "running":
    case "stopping":
      return null;
    default:
      return unreachable(task.state);
  }
}

/** Whether a rollout tries the version of this rejected task again. */
export function mayRetry(task: Task): boolean {
  const tookMs = (task.finishedAtMs ?? 0) - (task.releasedAtMs ?? task.createdAtMs);
  const isCostly = task.trial === "alone" && tookMs >= SLOW_REJECTION_MS;
  return task.rejections < RETRIES && !isCostly;
}

/** Returns when the slot of a rejected task may try the same node again. */
export function rejectionEndsAt({ finishedAtMs, rejections }: Task): Millis {
  return (finishedAtMs ?? 0) + backoffMs(REJECTED_WAIT_MS, rejections, REJECTED_WAIT_MAX_MS);
}

/** Returns when a slot may get its next task, because its last few are old enough. */
export function burstEndsAt(tasks: readonly Task[], newest: Task): Millis {
  const first = tasks.filter(({ isCheck }) => isCheck !== true).at(-1 - HISTORY_KEPT);
  const isLost = newest.state === "lost" || newest.state === "orphaned";
  return first === undefined || isLost ? 0 : first.createdAtMs + BURST_MS;
}

/** Returns the tasks of each slot that is not wanted, the highest slot first. */
function surplus(slots: Slots, wanted: SlotSet): readonly (readonly Task[])[] {
  const found = [...slots].filter(([slot]) => !wanted.has(slot)).toSorted(([a], [b]) => b - a);
  return found.map(([, tasks]) => tasks);
}

function stopAll(diff: ServiceDiff, tasks: readonly Task[], reason: Reason): void {
  for (const task of tasks) {
    if (!isTerminal(task.state) && task.desired === "running") diff.stops.push({ task, reason });
  }
}

/**
 * How long the newest task of a slot is kept when it has ended. A slot that should run needs it,
 * because the next task depends on it.
 */
const NEEDED_MS = Infinity;
const NOT_NEEDED_MS = HISTORY_MS;
/** For the slots of a job that is being removed. */
const REMOVED_MS = 0;

/**
 * Whether the task's record is needed to remember that the service could not run on the task's
 * node.
 */
export function isRemembered({ failedNodes: failed }: ServiceDiff, task: Task): boolean {
  return task.node !== null && failed.get(task.node) === task;
}

/** Returns the newest task of a slot that has started. Its node has the anonymous volumes. */
export function lastStarted(tasks: readonly Task[]): Task | undefined {
  return tasks.findLast(({ startedAtMs }) => startedAtMs !== null);
}

export function collectHistory(
  diff: ServiceDiff,
  all: readonly Task[],
  newestMs: number,
  now: Millis,
): void {
  const hasChecks = all.some(isPassedCheck);
  if (hasChecks) diff.forgets.push(...all.filter(isPassedCheck));
  const tasks = hasChecks ? all.filter((task) => !isPassedCheck(task)) : all;
  const newest = tasks.length - 1;
  const home = tasks.at(-1)?.movedFrom;
  for (const [i, task] of tasks.entries()) {
    if (!isTerminal(task.state) || isRemembered(diff, task)) continue;
    // A drain finds a move that is not over by the task that has left.
    const hasMoved = task.hasTurn === true && task.node === home;
    const isKept = i >= newest - HISTORY_KEPT || task === lastStarted(tasks) || hasMoved;
    const othersMs = isKept ? Math.min(newestMs, HISTORY_MS) : 0;
    const keptMs = i === newest ? newestMs : othersMs;
    const endMs = task.finishedAtMs ?? task.createdAtMs;
    if (now - endMs >= keptMs) diff.forgets.push(task);
    else if (keptMs !== Infinity) {
      diff.wakeAtMs = Math.min(diff.wakeAtMs ?? Infinity, endMs + keptMs);
    }
  }
}
