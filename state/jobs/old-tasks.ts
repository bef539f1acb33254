import type { Millis } from "../../lib/millis.ts";
import { isBatch, mayHaveSlot } from "../services/slots.ts";
import type { ServiceSpec } from "../spec.ts";
import { isLive, isUp, type Task } from "../tasks/task.ts";
import { isRemoved, type Job } from "./job.ts";
import { counts, isOutdated, MONITOR_MS, openRollout } from "./rollout.ts";
import { isStep } from "./steps.ts";

/*
 * A task that serves changes its version only through a rollout (decision 0051). An old task may
 * begin to serve after the new version has come: it starts late, recovers, or returns with its
 * node. So each pass of the scheduler asks these rules, and `apply` asks again.
 */

/** Such a service may be a migration, which must neither run twice at once nor be rolled back. */
export function runsToEnd(job: Job, service: ServiceSpec): boolean {
  return isBatch(service) || isStep(job.spec, service.name);
}

/**
 * Tools such as swarm-cronjob start a one-off task by a forced update. A rollout would take its end
 * for a failure, and the rollback would run it a second time.
 */
export function isRunAgain(before: ServiceSpec, service: ServiceSpec): boolean {
  const { restart, replicas, update, forceUpdate } = service;
  const isOneOff = restart.condition === "none" && replicas <= 1 && update === undefined;
  return isOneOff && forceUpdate !== before.forceUpdate;
}

/** Whether the task shows that its version works. One in a crash loop is up for moments too. */
export function provesVersion(task: Task, now: Millis): boolean {
  const isSteady = task.attempts <= 1 || now - (task.startedAtMs ?? 0) >= MONITOR_MS;
  return (counts(task) || task.pause === "unseen") && isSteady;
}

/** Whether the task is outdated, was allowed to start, and is of a kind that rollouts replace. */
export function isForRollout(job: Job, task: Task): boolean {
  if (!isOutdated(job, task) || task.released === null || isRemoved(job, task)) return false;
  const service = job.spec.services.find(({ name }) => name === task.service);
  if (service === undefined || job.stopped.includes(service.name)) return false;
  if (!mayHaveSlot(service, task.slot) || isBatch(task.spec)) return false;
  return !runsToEnd(job, service) && !isRunAgain(task.spec, service);
}

/** Whether the task serves in an old version, so that only a rollout may replace it. */
export function needsRollout(job: Job, task: Task): boolean {
  return isForRollout(job, task) && isLive(task) && (isUp(task) || task.pause === "unseen");
}

/**
 * Finds out whether old tasks serve without a rollout, or in an update that has no version to
 * return to. Returns null if not. `fallback` is a task with such a version.
 */
export function missingRollout(
  job: Job,
  service: ServiceSpec,
  slots: Iterable<readonly Task[]>,
  now: Millis,
): { readonly fallback: Task | null } | null {
  const open = openRollout(job, service.name);
  if (open !== null && (open.kind === "rollback" || open.from !== null)) return null;
  let isServing = false;
  for (const tasks of slots) {
    const task = tasks.at(-1);
    if (task === undefined || !needsRollout(job, task)) continue;
    if (provesVersion(task, now) && task.spec.type === service.type) return { fallback: task };
    isServing = true;
  }
  return isServing && open === null ? { fallback: null } : null;
}
