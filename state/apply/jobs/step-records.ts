import { hasFailedStep, type Job } from "../../jobs/job.ts";
import { isOutdated } from "../../jobs/rollout.ts";
import { isCleared, isStep, stepsOf } from "../../jobs/steps.ts";
import { isChosen, type Only } from "../../services/chosen.ts";
import { hasSameTasks } from "../../services/service-change.ts";
import type { ServiceSpec } from "../../spec.ts";
import type { Tables } from "../../tables/tables.ts";
import type { Task } from "../../tasks/task.ts";
import { predates } from "../../replay-rules.ts";

/* What a job remembers about its steps, because their tasks are forgotten. See decision 0051. */

/** The newest task of each slot, if it has the service's present version. */
export function presentTasks(tables: Tables, job: Job, service: string): readonly Task[] {
  const slots = tables.tasks.services(job.name).get(service)?.values() ?? [];
  return [...slots].flatMap((tasks) => tasks.slice(-1)).filter((task) => !isOutdated(job, task));
}

export function isComplete({ state }: Task): boolean {
  return state === "complete";
}

/** Returns `job`, which follows `old` or is the same, with up-to-date `clearedVersions`. */
export function withClearedVersions(tables: Tables, old: Job, job: Job): Job {
  if (predates(tables.cluster.featureLevel, "cleared-versions")) return job;
  const entries = job.spec.services.flatMap((service) => {
    const { name } = service;
    if (stepsOf(service).length === 0 || isStep(job.spec, name)) return [];
    const before = old.spec.services.find((each) => each.name === name);
    // Nothing serves that a failed step could leave in place.
    if (before === undefined || (old.stopped.includes(name) && !job.stopped.includes(name)))
      return [];
    const version = mayStart(tables, old, before) ? old.version : old.clearedVersions?.[name];
    const cleared = tables.history.serviceAt(job.name, name, version);
    if (cleared === null) return [];
    return [[name, hasSameTasks(cleared.spec, service) ? job.version : cleared.version] as const];
  });
  if (entries.length === 0 && job.clearedVersions === undefined) return job;
  return { ...job, clearedVersions: Object.fromEntries(entries) };
}

function mayStart(tables: Tables, job: Job, service: ServiceSpec): boolean {
  if (isCleared(job, service.name)) return true;
  if (presentTasks(tables, job, service.name).some(({ released }) => released !== null))
    return true;
  return stepsOf(service)
    .map((step) => presentTasks(tables, job, step))
    .every((tasks) => tasks.length > 0 && tasks.every(isComplete));
}

/**
 * Says what a submission does about the failed steps: whether it tries any again, which of them
 * start afresh, and the records that stay. Slots that have completed do not run again.
 */
export function stepRetries(
  tables: Tables,
  old: Job | undefined,
  only: Only,
): { isDue: boolean; renewed: readonly string[]; kept: Pick<Job, "failedSteps"> } {
  if (old?.failedSteps === undefined) return { isDue: false, renewed: [], kept: {} };
  const due = old.failedSteps
    .filter(({ step }) => isChosen(only, step) && hasFailedStep(old, step))
    .map(({ step }) => ({ step, tasks: presentTasks(tables, old, step) }))
    .filter(({ tasks }) => !tasks.every(works));
  const failedSteps = old.failedSteps.filter(({ step }) => !isChosen(only, step));
  return {
    isDue: due.length > 0,
    renewed: due.flatMap(({ step, tasks }) => (tasks.some(works) ? [] : step)),
    kept: failedSteps.length === 0 ? {} : { failedSteps },
  };
}

/** A user may have restarted the task of a failed step. */
function works(task: Task): boolean {
  return isComplete(task) || (task.state === "running" && task.pause === null);
}
