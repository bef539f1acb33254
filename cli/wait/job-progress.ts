import { isOver, stateWord } from "../boundary.ts";
import type { JobView } from "../../contract/jobs.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { isBatchTask, withoutSchedules } from "../output/batch.ts";
import { isBatch } from "../../state/services/slots.ts";
import { rolloutProgress } from "../output/rollout.ts";

/** How far a job has come. */
export type Assessment =
  /** All tasks of the job run, or the job is complete. */
  | { readonly kind: "running" }
  | { readonly kind: "waiting" }
  /**
   * The job will not run unless the user changes something. The messages of `failedTasks` say why.
   */
  | {
      readonly kind: "failed";
      readonly failedTasks: readonly TaskView[];
      readonly reason: string;
      /** Set if a node that is away may still do the work. */
      readonly mayStillRun?: true;
    };

/** After a slot has failed this often, a further attempt will probably fail too. */
const MAX_FAILURES = 3;

/**
 * Assesses a job by all its tasks, including those that have ended. Failed tasks count only if they
 * belong to the current version of the job.
 */
export function assess(whole: JobView, allTasks: readonly TaskView[]): Assessment {
  const [job, tasks] = withoutSchedules(whole, allTasks);
  const batch =
    job.services.find(({ unknown = 0 }) => unknown > 0) ??
    job.services.find(({ failed = 0 }) => failed > 0);
  if (batch !== undefined) {
    const failedTasks = newestOfSlots(tasks).filter(
      ({ service, state }) => service === batch.name && state !== "complete",
    );
    if (batch.unknown === undefined)
      return { kind: "failed", failedTasks, reason: `${batch.name} has failed` };
    const reason = `the outcome of ${batch.name} is unknown`;
    return { kind: "failed", failedTasks, reason, mayStillRun: true };
  }
  // The cluster judges the new tasks of a rollout itself, and may still roll it back.
  const rollouts = rolloutProgress(job);
  if (rollouts.length === 0) return assessTasks(job, tasks);
  const rolling = new Set(
    job.services.flatMap(({ name, rollout }) => (rollout?.state === "running" ? name : [])),
  );
  const others = assessTasks(
    { ...job, status: "running" },
    tasks.filter(({ service }) => !rolling.has(service)),
  );
  return others.kind === "failed" ? others : { kind: "waiting" };
}

/** Returns the job as if it had only the slot of the `earlier` tasks, and only its later tasks. */
export function onlySlot(
  job: JobView,
  all: readonly TaskView[],
  earlier: readonly TaskView[],
): [JobView, readonly TaskView[]] {
  const tasks = all.filter(
    ({ id, slot }) => slot === earlier[0]?.slot && earlier.every((each) => each.id !== id),
  );
  const count = (wanted: TaskView["state"]): number =>
    newestOfSlots(tasks).filter(({ state }) => state === wanted).length;
  const counts = {
    running: tasks.filter(isSteady).length,
    complete: count("complete"),
    failed: count("failed"),
  };
  const services = job.services
    .filter(({ name }) => name === earlier[0]?.service)
    .map(({ rollout: _rollout, unknown: _unknown, ...service }) =>
      Object.assign(service, counts, { desired: 1, outdated: 0 }),
    );
  return [{ ...job, status: "running", services }, tasks];
}

function assessTasks(job: JobView, tasks: readonly TaskView[]): Assessment {
  if (["failed", "stopped", "removing"].includes(job.status)) {
    return {
      kind: "failed",
      failedTasks: newestOfSlots(tasks).filter(isFailure),
      reason: `its status is ${job.status}`,
    };
  }
  if (job.status === "complete") return { kind: "running" };
  const live = tasks.filter((task) => !isOver(task));
  const looping = live.filter(
    (task) => keepsEnding(task) && task.version === job.version && !isBatchTask(job, task),
  );
  if (looping.length > 0)
    return {
      kind: "failed",
      failedTasks: looping,
      reason: "its tasks keep ending after they start",
    };
  const blocked = live.filter(isBlocked);
  if (blocked.length > 0)
    return { kind: "failed", failedTasks: blocked, reason: "its tasks wait for a service in vain" };
  const givenUp = failingSlots(job, tasks);
  if (givenUp.length > 0)
    return { kind: "failed", failedTasks: givenUp, reason: "its tasks fail repeatedly" };

  const complete = job.services.every(
    (service) =>
      service.running + service.complete >= service.desired &&
      (service.outdated === 0 || service.rollout?.state === "paused"),
  );
  // The task of a renamed service stays until one with the new name has passed its trial.
  const names = new Set(job.services.map(({ name }) => name));
  const steady = live.every((task) => isSteady(task) && names.has(task.service));
  return complete &&
    steady &&
    !job.services.some((each) => isBatch(each) && each.complete < each.desired)
    ? { kind: "running" }
    : { kind: "waiting" };
}

/** Reboots add to the attempts too, but they leave no exit code. */
function keepsEnding({ state, attempts, exitCode, pause }: TaskView): boolean {
  const wasOnlyInterrupted = state === "running" && exitCode === null && pause !== "restart";
  return attempts >= MAX_FAILURES && !wasOnlyInterrupted;
}

/** A task that has run for this long counts as running, however long its last run was. */
const PROVEN_MS = 30_000;

/**
 * Returns a line for each task of this version that was started again, and has not yet outlasted
 * its last run by half. `firstStarts` has the first start of a task if it was seen; otherwise
 * that run may have begun when the task was created. `nowMs` is the cluster's date.
 */
export function unproven(
  job: JobView,
  tasks: readonly TaskView[],
  firstStarts: ReadonlyMap<string, string>,
  nowMs: number,
): readonly string[] {
  return tasks.flatMap(({ id, slot, version, attempts, exitCode, createdAt, startedAt }) => {
    if (attempts < 2 || exitCode === null || startedAt === null || version !== job.version)
      return [];
    const startMs = Date.parse(startedAt);
    const lastRunMs = startMs - Date.parse(firstStarts.get(id) ?? createdAt);
    return nowMs - startMs >= Math.min(1.5 * lastRunMs, PROVEN_MS)
      ? []
      : `${slot} has ended before (exit ${exitCode}), and has not run for long enough yet`;
  });
}

/** Whether the task waits for a service that will not be ready by itself. */
function isBlocked({ reason }: TaskView): boolean {
  return reason?.code === "waits-for" && reason.trouble !== "";
}

function isSteady({ state, healthy, desired }: TaskView): boolean {
  return state === "running" && healthy !== false && desired === "running";
}

function isFailure(task: TaskView): boolean {
  return task.state === "failed" || task.state === "rejected";
}

function failingSlots(job: JobView, tasks: readonly TaskView[]): TaskView[] {
  const failures = new Map<string, TaskView[]>();
  // A move that has failed on several nodes leaves the old task running.
  const served = new Set(tasks.filter(isSteady).map(({ slot }) => slot));
  for (const task of tasks) {
    if (!isFailure(task) || task.version !== job.version || served.has(task.slot)) continue;
    failures.set(task.slot, [...(failures.get(task.slot) ?? []), task]);
  }
  return [...failures.values()]
    .filter((list) => list.length >= MAX_FAILURES)
    .flatMap((list) => newestOfSlots(list));
}

/** Returns the newest task of each slot. */
export function newestOfSlots(tasks: readonly TaskView[]): TaskView[] {
  const newest = new Map<string, TaskView>();
  for (const task of tasks) {
    const known = newest.get(task.slot);
    if (known === undefined || known.createdAt <= task.createdAt) newest.set(task.slot, task);
  }
  return [...newest.values()];
}

/**
 * Returns a line for each task whose state or message has changed since the last call with the same
 * `seen`. `seen` stores what was returned for each task.
 */
export function changeLines(tasks: readonly TaskView[], seen: Map<string, string>): string[] {
  // In an update, "web.1 stopped" alone would not say whether the old or the new task is meant.
  const versions = new Map(tasks.map(({ slot, version }) => [slot, version]));
  const mixed = new Set(
    tasks.flatMap(({ slot, version }) => (versions.get(slot) === version ? [] : slot)),
  );
  const lines = [];
  for (const task of tasks) {
    const now = `${task.state} ${task.message}`;
    if (seen.get(task.id) === now) continue;
    seen.set(task.id, now);
    const where = task.nodeName === null ? "" : ` on ${task.nodeName}`;
    const why = task.message === "" ? "" : `: ${task.message}`;
    const which = mixed.has(task.slot) ? ` (version ${task.version}, task ${task.id})` : "";
    lines.push(`${task.slot} ${stateWord(task)}${where}${which}${why}`);
  }
  return lines;
}
