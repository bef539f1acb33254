import type { Millis } from "../../lib/millis.ts";
import type { ClusterState } from "../../state/cluster.ts";
import { type Job, serviceVersion } from "../../state/jobs/job.ts";
import { hasUnknownOutcome } from "../../state/tasks/one-start.ts";
import type { Reason } from "../../state/tasks/reason.ts";
import { cannotOverlap } from "../../state/schemas/jobs/kind-rules.ts";
import { isGlobal, slotOfNode } from "../../state/services/slots.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { isLive, isTerminal, type Task } from "../../state/tasks/task.ts";
import { openRuns, type Run, runOfSlot } from "../../state/services/timetable.ts";
import { failedNodes } from "../failed-nodes.ts";
import {
  burstEndsAt,
  collectHistory,
  HISTORY_MS,
  isRemembered,
  newDiff,
  rejectionEndsAt,
  type ServiceDiff,
} from "../reconcile.ts";
import { surplusReason, wantedSlots } from "../slots.ts";
import { belongsToLostRun } from "./lost-runs.ts";
import { isAtWork, resultOf, taskAtWork } from "../batch-result.ts";

/**
 * Compares a batch service with the tasks in its slots. A slot has two tasks at once only if the
 * outcome of the earlier one was unknown.
 */
export function reconcileBatch(
  state: ClusterState,
  job: Job,
  service: ServiceSpec,
  now: Millis,
): ServiceDiff {
  const slots = state.slotsOfJob(job.name).get(service.name) ?? new Map<number, readonly Task[]>();
  const version = serviceVersion(job, service.name);
  const diff = newDiff(failedNodes(slots.values(), version, now));
  const wanted = wantedSlots(state, job, service);
  const timetable = state.timetable(job.name, service.name);
  const open = openRuns(timetable);
  const runs = timetable?.runs ?? [];
  const goesOn = (task: Task): boolean => belongsToLostRun(job, task, runs);
  const isUnknown = (task: Task): boolean => hasUnknownOutcome(task, state.nodes);
  let room = roomOf(service, slots, (task) => !isUnknown(task) && !goesOn(task));
  for (const slot of wanted) {
    const work = { job, version, run: runOfSlot(open, service, slot), now };
    const tasks = slots.get(slot) ?? [];
    const unfinished = tasks.filter((task) => !isTerminal(task.state));
    const isDue = resultOf(state, job, taskAtWork(job, tasks, work.run), work.run) === null;
    const rivals = unfinished.filter((task) => isInTheWay(state, service, task, goesOn(task)));
    if (rivals.length === 0 && room > 0 && isDue) {
      fillSlot(diff, work, slot, tasks);
      room--;
    }
    for (const task of isDue ? rivals : []) makeWay(state, diff, service, task, goesOn(task));
    // A pending task of this run must not be placed beside one that has come back.
    const isHeld = rivals.some(goesOn);
    for (const task of unfinished.filter((each) => isLive(each) && !goesOn(each)))
      watch(diff, work, task, isHeld);
  }
  // A node that is away must not do its work again when it returns.
  const members = new Set(isGlobal(service) ? [...state.nodes.values()].map(slotOfNode) : []);
  for (const [slot, tasks] of slots) {
    for (const task of tasks.filter(isLive)) {
      if (goesOn(task)) watchDeadline(diff, task, now);
      else if (!wanted.has(slot)) diff.stops.push({ task, reason: surplusReason(service) });
    }
    if (timetable !== undefined) forgetRuns(diff, tasks, runs, now);
    else
      collectHistory(
        diff,
        tasks,
        wanted.has(slot) || members.has(slot) ? Infinity : HISTORY_MS,
        now,
      );
  }
  return diff;
}

/** Whether the slot gets no other task until this one has ended. `goesOn`: its run was lost. */
function isInTheWay(
  state: ClusterState,
  service: ServiceSpec,
  task: Task,
  goesOn: boolean,
): boolean {
  if (service.partition === "at-most-one") return true;
  if (!isLive(task)) return !hasUnknownOutcome(task, state.nodes);
  return !goesOn || (cannotOverlap(service) && !hasUnknownOutcome(task, state.nodes));
}

/** Frees a slot from a task with an unknown outcome, or from a lost run that is replaced. */
function makeWay(
  state: ClusterState,
  diff: ServiceDiff,
  service: ServiceSpec,
  task: Task,
  goesOn: boolean,
): void {
  const isDown = task.node !== null && state.nodes.get(task.node)?.liveness === "down";
  if (!hasUnknownOutcome(task, state.nodes)) {
    if (goesOn && service.schedule?.overlap === "replace")
      diff.stops.push({ task, reason: { code: "run-ended" } });
  } else if (isDown || task.spec.partition === "at-least-one") {
    if (goesOn || !isLive(task)) diff.losses.push(task);
  }
}

function watchDeadline(diff: ServiceDiff, task: Task, now: Millis): void {
  if (task.deadlineAtMs === undefined) return;
  if (now >= task.deadlineAtMs) diff.stops.push({ task, reason: { code: "overdue" } });
  else wakeAt(diff, task.deadlineAtMs);
}

/** How many more tasks the service may have. A task that is stopping still counts. */
function roomOf(
  { maxConcurrent }: ServiceSpec,
  slots: ReadonlyMap<number, readonly Task[]>,
  counts: (task: Task) => boolean,
): number {
  if (maxConcurrent === undefined) return Infinity;
  const unfinished = [...slots.values()].flat().filter(({ state }) => !isTerminal(state));
  return maxConcurrent - unfinished.filter(counts).length;
}

interface Work {
  readonly job: Job;
  /** The version of the job in which the service last changed. */
  readonly version: number;
  readonly run: Run | undefined;
  readonly now: Millis;
}

function fillSlot(
  diff: ServiceDiff,
  { version, run, now }: Work,
  slot: number,
  tasks: readonly Task[],
): void {
  const previous = tasks.at(-1) ?? null;
  const request = { slot, pending: null, previous, rejections: 0, retryAtMs: 0 };
  if (previous === null || previous.run !== run?.number) diff.placements.push(request);
  else if (previous.state === "rejected" && previous.version >= version) {
    const rejections = previous.rejections + 1;
    diff.placements.push({ ...request, rejections, retryAtMs: rejectionEndsAt(previous) });
  } else if (burstEndsAt(tasks, previous) > now) wakeAt(diff, burstEndsAt(tasks, previous));
  else diff.placements.push(request);
}

function watch(diff: ServiceDiff, work: Work, task: Task, isHeld: boolean): void {
  const reason = stopReason(work, task);
  if (reason !== null) {
    diff.stops.push({ task, reason });
    return;
  }
  const { slot, rejections, deadlineAtMs } = task;
  if (deadlineAtMs !== undefined) wakeAt(diff, deadlineAtMs);
  if (isHeld) return;
  if (task.state === "pending")
    diff.placements.push({ slot, pending: task, previous: null, rejections, retryAtMs: 0 });
  // A task that has started stays, because it would get all its retries again on another node.
  else if (task.isFailing && task.startedAtMs === null) diff.failing.push(task);
}

function stopReason({ job, version, run, now }: Work, task: Task): Reason | null {
  const outdated = { code: "outdated", version: job.version } as const;
  if (!isAtWork(job, task, run)) return run === undefined ? outdated : { code: "run-ended" };
  if (now >= (task.deadlineAtMs ?? Infinity)) return { code: "overdue" };
  // Neither an update of a schedule nor a drain interrupts work that may be in progress.
  const isIdle =
    task.state === "pending" ||
    task.released === null ||
    task.pause === "restart" ||
    (task.isFailing && task.startedAtMs === null);
  if (!isIdle) return null;
  return task.version < version ? outdated : (task.moving ?? null);
}

/** Keeps the tasks of a slot as long as their runs are in the history. */
function forgetRuns(
  diff: ServiceDiff,
  tasks: readonly Task[],
  runs: readonly Run[],
  now: Millis,
): void {
  for (const [number, ofRun] of Map.groupBy(tasks, ({ run }) => run)) {
    if (runs.some((run) => run.number === number)) collectHistory(diff, ofRun, Infinity, now);
    else
      diff.forgets.push(
        ...ofRun.filter((task) => isTerminal(task.state) && !isRemembered(diff, task)),
      );
  }
}

function wakeAt(diff: ServiceDiff, atMs: Millis): void {
  diff.wakeAtMs = Math.min(diff.wakeAtMs ?? atMs, atMs);
}
