import { isBatch } from "../services/slots.ts";
import type { JobSpec, ServiceSpec } from "../spec.ts";
import type { Task } from "../tasks/task.ts";
import { hasFailedStep, type Job, serviceVersion } from "./job.ts";

/* A step is a service that others await until it has completed, such as a migration. */

export function isStep({ services }: JobSpec, name: string): boolean {
  return services.some(({ dependsOn }) =>
    dependsOn.some(({ service, condition }) => service === name && condition === "completed"),
  );
}

/** The names of all steps. Unlike `isStep` for each service, it takes linear time. */
export function stepsIn({ services }: JobSpec): ReadonlySet<string> {
  const awaited = services.flatMap(({ dependsOn }) => dependsOn);
  return new Set(awaited.flatMap((each) => (each.condition === "completed" ? each.service : [])));
}

/** After this many tries, a step may move before its next one. Slow tries never set `isFailing`. */
const TRIES_IN_PLACE = 3;

/** Whether the task is a step that has begun. One that keeps failing might never end. */
export function isBegunStep(job: Job | undefined, task: Task): boolean {
  // A move that has begun goes on, because the pause may be too short for all of it.
  const mayGo = task.pause === "restart" || task.moving !== undefined;
  const hasUsedItsTries = mayGo && task.attempts >= TRIES_IN_PLACE;
  const isAtWork = task.released !== null && !task.isFailing && !hasUsedItsTries;
  return isAtWork && job !== undefined && isStep(job.spec, task.service);
}

/** Whether a move must not interrupt or double the task. */
export function runsToItsEnd(job: Job | undefined, task: Task): boolean {
  return isBatch(task.spec) || isBegunStep(job, task);
}

/** The steps without which the service does not start. */
export function stepsOf({ dependsOn }: ServiceSpec): readonly string[] {
  return dependsOn.flatMap(({ service, condition, isRequired }) =>
    condition === "completed" && isRequired ? service : [],
  );
}

/** The names that `next` gives for the service, for these services in turn, and so on. */
export function reachedFrom(
  { services }: JobSpec,
  service: ServiceSpec,
  next: (service: ServiceSpec) => readonly string[],
): ReadonlySet<string> {
  const names = new Set(next(service));
  // A set also visits the names that are added during the loop.
  for (const name of names) {
    const found = services.find((each) => each.name === name);
    for (const other of found ? next(found) : []) names.add(other);
  }
  return names;
}

/** Names the services that this one depends on, directly or through others. */
export function neededBy(spec: JobSpec, service: ServiceSpec): ReadonlySet<string> {
  return reachedFrom(spec, service, (each) => each.dependsOn.map((on) => on.service));
}

/** Whether one of the service's steps, or of their steps, has failed for good. */
export function isBehindFailedStep(job: Job, service: ServiceSpec): boolean {
  if (job.failedSteps === undefined) return false;
  return [...reachedFrom(job.spec, service, stepsOf)].some((name) => hasFailedStep(job, name));
}

/** Whether the service, as it is now, has been allowed to start before. */
export function isCleared(job: Job, service: string): boolean {
  return (job.clearedVersions?.[service] ?? 0) >= serviceVersion(job, service);
}

/** Adds the services that `depends_on` with `restart: true` restarts together with these. */
export function withDependents(
  spec: JobSpec,
  names: Iterable<string>,
  ignoresSteps = false,
): ReadonlySet<string> {
  const restarted = new Set(names);
  // A set also visits the names that are added during the loop.
  for (const name of restarted) {
    if (ignoresSteps && isStep(spec, name)) continue;
    for (const { name: other, dependsOn } of spec.services)
      if (dependsOn.some(({ service, restarts }) => restarts && service === name))
        restarted.add(other);
  }
  return restarted;
}
