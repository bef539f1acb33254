import type { Millis } from "../../lib/millis.ts";
import type { NodeId } from "../ids.ts";
import { MONITOR_MS, openRollout } from "../jobs/rollout.ts";
import { isStep, neededBy } from "../jobs/steps.ts";
import { isBatch } from "../services/slots.ts";
import { hasLasted, isTerminal, type Task } from "../tasks/task.ts";
import type { VolumeRecord } from "../tasks/volume.ts";
import { type Dataset, datasetsOf } from "./dataset.ts";
import type { DataOperation, DataState } from "./records.ts";
import { type Job, serviceVersion } from "../jobs/job.ts";
import type { ServiceSpec } from "../spec.ts";

type Health = Pick<NonNullable<DataOperation["provenance"]>, "hasWorked" | "hasRun">;

/** A task in a crash loop runs most of the time, so one that has started again must last. */
const STEADY_MS = 60_000;

/** Describes a capture of the records at this moment. `before`: their job until just now. */
export function provenanceOf(
  state: DataState,
  records: readonly VolumeRecord[],
  writer: NodeId,
  now: Millis,
  before?: Job,
): NonNullable<DataOperation["provenance"]> {
  return {
    parentMs: records[0]?.lineage?.capturedAtMs ?? null,
    writer,
    version: (before ?? state.jobs.get(records[0]?.job ?? ""))?.version ?? null,
    ...healthOf(state, records, now, before),
  };
}

/** Whether the services of the data are known to work, and no rollout is about to change that. */
export function areWorking(
  state: DataState,
  records: readonly VolumeRecord[],
  now: Millis,
): boolean {
  const isUpdated = Array.from(datasetsOf(state, records)).some(([, { services }]) =>
    services.some(({ job, service }) => openRollout(job, service.name)?.state === "running"),
  );
  return !isUpdated && healthOf(state, records, now).hasWorked;
}

/** Data never replaces the last of a higher grade. Nothing speaks against an earlier release's. */
export function gradeOf(health: Health | undefined): number {
  return health?.hasWorked === false ? Number(health.hasRun ?? false) : 2;
}

export function healthOf(
  state: DataState,
  records: readonly VolumeRecord[],
  now: Millis,
  before?: Job,
): Health {
  const datasets = Array.from(datasetsOf(state, records), ([, dataset]) => dataset);
  const verdicts = datasets.flatMap((dataset) => verdictsOn(state, dataset, now, before));
  const isHurt = (dataset: Dataset): boolean =>
    hasFailingClient(state, dataset, now) ||
    dataset.services.some(({ job }) => isMigrating(state, job));
  if (verdicts.length === 0 || verdicts.includes(false)) return { hasWorked: false };
  return datasets.some(isHurt) ? { hasWorked: false, hasRun: true } : { hasWorked: true };
}

/**
 * Whether a step may have changed the data, and its release has not yet shown that it works. A step
 * counts once it may start, because the report of its start can come after the end of a capture.
 */
function isMigrating(state: DataState, job: Job): boolean {
  return job.spec.services.some(({ name }) => {
    const task = isStep(job.spec, name)
      ? state.slotsOfJob(job.name).get(name)?.get(1)?.at(-1)
      : undefined;
    if (task === undefined || task.isCheck || task.released === null || task.node === null)
      return false;
    const isOnTrial = (other: ServiceSpec): boolean =>
      openRollout(job, other.name)?.state === "running" &&
      serviceVersion(job, other.name) <= task.version;
    return !isTerminal(task.state) || (task.attempts > 0 && job.spec.services.some(isOnTrial));
  });
}

/** A database runs well without its tables. Only the services that depend on it show the damage. */
function hasFailingClient(state: DataState, { services }: Dataset, now: Millis): boolean {
  return [...Map.groupBy(services, ({ job }) => job)].some(([job, uses]) =>
    job.spec.services.some((client) => {
      const needs = neededBy(job.spec, client);
      if (!uses.some(({ service }) => needs.has(service.name))) return false;
      if (client.schedule !== undefined) return false;
      const slots = state.slotsOfJob(job.name).get(client.name)?.values() ?? [];
      // A stop or a retry proves nothing, so the last task that has shown something counts.
      const tasks = Array.from(slots).flatMap(
        (slot) => slot.findLast((task) => isFailing(task, now) || hasServed(task, now)) ?? [],
      );
      return tasks.length > 0 && tasks.every((task) => isFailing(task, now));
    }),
  );
}

function hasServed(task: Task, now: Millis): boolean {
  const ranMs = (task.finishedAtMs ?? now) - (task.startedAtMs ?? Infinity);
  return task.state === "complete" || ranMs >= STEADY_MS || isSteady(task, now);
}

/** Whether the task speaks against the data of the services that it depends on. */
export function isFailing(task: Task, now: Millis): boolean {
  if (task.desired === "stopped") return task.wasFailing === true;
  const isFaltering = task.attempts > 1 || task.pause === "restart" || task.healthy === false;
  return (
    task.state === "failed" || (task.state === "running" && isFaltering && !isSteady(task, now))
  );
}

function verdictsOn(
  state: DataState,
  { services, tasks }: Dataset,
  now: Millis,
  before?: Job,
): boolean[] {
  // The update may have renamed or removed the services that have the data now.
  const former = tasks.flatMap(({ job, spec }) =>
    before?.name === job ? { job: before, service: spec } : [],
  );
  return [...services, ...former].flatMap((use) => {
    const job = before?.name === use.job.name ? before : use.job;
    const service = job.spec.services.find(({ name }) => name === use.service.name);
    if (service === undefined) return [];
    const own = tasks.filter((task) => task.job === job.name && task.service === service.name);
    const last = state.slotsOfJob(job.name).get(service.name)?.get(1)?.at(-1);
    if (last?.state === "complete" && service.restart.condition !== "any") return true;
    if (isBatch(service)) return last?.state === "failed" ? false : [];
    if (own.length === 0 && (service.replicas === 0 || job.stopped.includes(service.name)))
      return [];
    const rollout = openRollout(job, service.name);
    if (rollout?.state !== "running") return areSteady(own, now);
    // Until a task or step of the release starts, only the old tasks have written.
    const first = serviceVersion(job, service.name);
    const fresh = state.tasksOfJob(job.name).filter(({ version }) => version >= first);
    if (rollout.kind === "rollback" || fresh.some(mayHaveStarted)) return false;
    return areSteady(own.filter(mayHaveStarted), now);
  });
}

function mayHaveStarted({ isCheck, released, attempts, state }: Task): boolean {
  if (isCheck || released === null) return false;
  return attempts > 0 || !["pending", "assigned", "preparing"].includes(state);
}

function areSteady(tasks: readonly Task[], now: Millis): boolean {
  return tasks.length > 0 && tasks.every((task) => isSteady(task, now));
}

function isSteady(task: Task, now: Millis): boolean {
  const neededMs = task.attempts > 1 ? STEADY_MS : task.healthy ? 0 : MONITOR_MS;
  return task.trial === undefined && hasLasted(task, neededMs, now);
}
