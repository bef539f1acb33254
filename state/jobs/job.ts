import type { DataOf } from "../schemas/data-of.ts";
import { jobRowSchema, type jobSchema, type originSchema } from "../schemas/jobs/job.ts";
import type { Task } from "../tasks/task.ts";
import { accept } from "../collections/snapshot-error.ts";
import type { TableDescriptor } from "../collections/table.ts";
import type { NodeRecord } from "../nodes/node-record.ts";
import { mayHaveSlot } from "../services/slots.ts";
import { listChange } from "../../lib/list-change.ts";
import { same } from "../equal.ts";

/** A job in the replicated state. */
export interface Job extends DataOf<typeof jobSchema> {}

/** Where a job came from. */
export type Origin = DataOf<typeof originSchema>;

export const JOBS: TableDescriptor<string, Job> = {
  name: "jobs",
  keyOf: ({ name }) => name,
  format: {
    write: (job, services) => {
      const numbers = job.spec.services.map((service) => services.of(service));
      return { ...job, spec: { ...job.spec, services: numbers } };
    },
    read: (value, shared) => {
      accept(jobRowSchema, value);
      const services = value.spec.services.map((number) => shared.service(number));
      return { ...value, name: shared.text(value.name), spec: { ...value.spec, services } };
    },
  },
  hashedText: JSON.stringify,
};

/**
 * Stands for a job in the hash of the state after a change of one service. The rest of the job was
 * hashed when it changed.
 */
export function hashedChange(old: Job, job: Job, service: string): string {
  return JSON.stringify({
    ...job,
    spec: differences(old.spec.services, job.spec.services, ({ name }) => name),
    rollouts: differences(old.rollouts ?? [], job.rollouts ?? [], (each) => each.service),
    serviceVersions: [service, serviceVersion(job, service)],
    retryVersions: retryVersion(job, service),
  });
}

/** Compares by value, because a node that started from a snapshot shares other objects. */
function differences<Item>(
  before: readonly Item[],
  after: readonly Item[],
  nameOf: (item: Item) => string,
): { readonly put: readonly Item[]; readonly removed: readonly string[] } {
  const { gone, come } = listChange(before, after);
  const left = new Map(gone.map((item) => [nameOf(item), item]));
  const put = come.filter((item) => !same(left.get(nameOf(item)), item));
  for (const item of come) left.delete(nameOf(item));
  return { put, removed: [...left.keys()] };
}

/** Whether the Docker API created the job. All other jobs mean what their file means to Compose. */
export function hasSwarmMeaning({ origin }: Pick<Job, "origin">): boolean {
  return origin?.kind === "docker-api";
}

/** The job's version that last changed the service. Tasks of earlier versions are outdated. */
export function serviceVersion(job: Job, service: string): number {
  return job.serviceVersions[service] ?? job.version;
}

/**
 * A slot whose task has given up before this version gets another try. That is the job's version,
 * unless the latest versions were only for other services, or the service is a failed step.
 */
export function retryVersion(job: Job, service: string): number {
  if (hasFailedStep(job, service)) return serviceVersion(job, service);
  return job.retryVersions?.[service] ?? job.version;
}

/** Whether this step has failed for good, and no later version has asked for another try. */
export function hasFailedStep(job: Job, name: string): boolean {
  const failure = job.failedSteps?.find(({ step }) => step === name);
  return failure !== undefined && failure.version >= serviceVersion(job, name);
}

/** Returns the job without `retryVersions`, for a new version that concerns all its services. */
export function retryingAll({ retryVersions: _dropped, ...job }: Job): Job {
  return job;
}

/** Returns the job without the records of a failed deployment, for a version that replaces it. */
export function withoutFailures({ failedSteps: _steps, undone: _undone, ...job }: Job): Job {
  return job;
}

/** Whether `service-remove` has removed the task's service. A new one may have the same name. */
export function isRemoved({ removed }: Job, { service, version }: Task): boolean {
  return removed?.some((each) => each.service === service && version < each.version) ?? false;
}

/** Whether a task was lost in its node's present downtime, and its slot should still run. */
export function mayStillServe(task: Task, node: NodeRecord, job: Job | undefined): boolean {
  if (task.state !== "lost" || task.desired === "stopped" || task.startedAtMs === null)
    return false;
  if (task.trial === "beside") return false;
  if (node.liveness !== "down" || task.modifiedIndex < node.livenessIndex) return false;
  if (job === undefined || job.stopped.includes(task.service)) return false;
  return job.spec.services.some(
    (service) => service.name === task.service && mayHaveSlot(service, task.slot),
  );
}
