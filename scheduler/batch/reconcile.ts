import type { Millis } from "../../lib/millis.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { Job } from "../../state/job.ts";
import type { Reason } from "../../state/reason.ts";
import { isGlobal, slotOfNode } from "../../state/slots.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { isTerminal, type Task } from "../../state/task.ts";
import { openRuns, type Run, runOfSlot } from "../../state/timetable.ts";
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
import { isAtWork, resultOf } from "./result.ts";

/** Compares a batch service with the tasks in its slots. A slot never has two tasks at once. */
export function reconcileBatch(
  state: ClusterState,
  job: Job,
  service: ServiceSpec,
  now: Millis,
): ServiceDiff {
  const slots = state.slotsOfJob(job.name).get(service.name) ?? new Map<number, readonly Task[]>();
  const version = job.serviceVersions[service.name] ?? job.version;
  const diff = newDiff(failedNodes(slots.values(), version, now));
  const wanted = wantedSlots(state, job, service);
  const timetable = state.timetable(job.name, service.name);
  const open = openRuns(timetable);
  let room = roomOf(service, slots);
  for (const slot of wanted) {
    const work = { job, version, run: runOfSlot(open, service, slot), now };
    const tasks = slots.get(slot) ?? [];
    const unfinished = tasks.filter((task) => !isTerminal(task.state));
    if (unfinished.length === 0 && room > 0 && resultOf(job, tasks.at(-1), work.run) === null) {
      fillSlot(diff, work, slot, tasks);
      room--;
    }
    for (const task of unfinished) if (task.desired === "running") watch(diff, work, task);
  }
  // A node that is away must not do its work again when it returns.
  const members = new Set(isGlobal(service) ? [...state.nodes.values()].map(slotOfNode) : []);
  for (const [slot, tasks] of slots) {
    for (const task of wanted.has(slot) ? [] : tasks) {
      if (task.desired === "running" && !isTerminal(task.state))
        diff.stops.push({ task, reason: surplusReason(service) });
    }
    if (timetable !== undefined) forgetRuns(diff, tasks, timetable.runs, now);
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

/** How many more tasks the service may have. A task that is stopping still counts. */
function roomOf(
  { maxConcurrent }: ServiceSpec,
  slots: ReadonlyMap<number, readonly Task[]>,
): number {
  if (maxConcurrent === undefined) return Infinity;
  return (
    maxConcurrent - [...slots.values()].flat().filter(({ state }) => !isTerminal(state)).length
  );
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

function watch(diff: ServiceDiff, work: Work, task: Task): void {
  const reason = stopReason(work, task);
  if (reason !== null) {
    diff.stops.push({ task, reason });
    return;
  }
  const { slot, rejections, deadlineAtMs } = task;
  if (deadlineAtMs !== undefined) wakeAt(diff, deadlineAtMs);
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
