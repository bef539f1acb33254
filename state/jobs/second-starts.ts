import { isBatch } from "../services/slots.ts";
import type { JobSpec, ServiceSpec } from "../spec.ts";
import type { Task } from "../tasks/task.ts";
import { type Job, retryVersion } from "./job.ts";
import { isStep } from "./steps.ts";

/* What a job says about work that starts once. See state/tasks/one-start.ts. */

/** Whether it is a step without retries. Only the job shows that, so its tasks are marked. */
export function isOnceStep(job: JobSpec, service: ServiceSpec): boolean {
  return !isBatch(service) && service.restart.condition === "none" && isStep(job, service.name);
}

/** Whether the job has changed since the failure. An earlier change asks for no second start. */
export function isAskedAgain(
  { updatedAtMs }: Job,
  { state, desired, finishedAtMs }: Task,
): boolean {
  // The end time of such a task says when its node went down, and not when it failed.
  if (state === "lost" && desired === "running") return false;
  return updatedAtMs >= (finishedAtMs ?? 0);
}

/** Like `retryVersion`, for an ended task. 0 means that no version has asked for another try. */
export function retryVersionOf(job: Job, task: Task): number {
  return task.isOnce === true && !isAskedAgain(job, task) ? 0 : retryVersion(job, task.service);
}
