import { type Job, serviceVersion } from "../jobs/job.ts";
import { isOutdated, openCanary, openRollout, rulesOf } from "../jobs/rollout.ts";
import type { Task } from "../tasks/task.ts";
import type { TaskTable } from "./task-table.ts";

/**
 * Yields the ranges of versions that turn out to have failed when `old` becomes `job`. A range
 * includes the later versions that still had the failed service, for example after a scaling.
 */
export function* failedVersions(
  old: Job,
  job: Job,
  tasks: TaskTable,
): Generator<readonly [first: number, last: number]> {
  const failed = job.rollouts?.filter(({ failure }) => failure !== null) ?? [];
  if (job.version === old.version && failed.length === 0) return;
  for (const service of job.spec.services) {
    const since = serviceVersion(job, service.name);
    // No rollback may choose a version whose canary has not passed.
    const isUntried = (): boolean => openCanary(openRollout(old, service.name)) !== null;
    // The first version of a service has no rollout, so only its tasks show that it was broken.
    if (
      since > old.version &&
      (isUntried() || isBroken(old, tasks.services(job.name).get(service.name)))
    )
      yield [serviceVersion(old, service.name), old.version];
    const rollout = failed.find((each) => each.service === service.name);
    if (rollout === undefined || rollout.failure === null) continue;
    const { version } = rollout.failure;
    if (version < since) yield [version, since - 1];
    else if (rollout.state === "paused" || rulesOf(service, rollout).failureAction === "continue")
      yield [version, job.version];
  }
}

function isBroken(job: Job, slots: ReadonlyMap<number, readonly Task[]> | undefined): boolean {
  const newest = [...(slots?.values() ?? [])].flatMap((tasks) => tasks.slice(-1));
  const wanted = newest.filter((task) => task.desired === "running" && !isOutdated(job, task));
  return wanted.length > 0 && wanted.every(fails);
}

function fails({ state, isFailing, pause, exitCode }: Task): boolean {
  const hasCrashed = pause === "restart" && exitCode !== 0;
  return state === "failed" || state === "rejected" || isFailing || hasCrashed;
}
