import { hasSwarmMeaning, type Job } from "../../jobs/job.ts";
import { hasSameTasks } from "../../services/service-change.ts";
import type { JobSpec } from "../../spec.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import { isLive } from "../../tasks/task.ts";

/**
 * Gives running tasks the condition `on-failure` instead of `any`, if `spec` changes nothing else
 * in them. Returns the job as if it had had that condition, so that no task is replaced for it. An
 * unchanged file brings this change if only `deploy.resources` had made its service restart always.
 */
export function relaxRestarts(tables: Tables, old: Job, spec: JobSpec, change: Change): Job {
  if (tables.cluster.featureLevel < 5 || hasSwarmMeaning(old)) return old;
  const services = old.spec.services.map((before) => {
    if (before.restart.condition !== "any") return before;
    const next = spec.services.find(({ name }) => name === before.name);
    const restart = { ...before.restart, condition: "on-failure" } as const;
    if (next === undefined || !hasSameTasks({ ...before, restart }, next)) return before;
    for (const task of [
      ...(tables.tasks.services(old.name).get(before.name)?.values() ?? []),
    ].flat())
      if (isLive(task) && hasSameTasks(task.spec, before))
        tables.putTask({ ...task, spec: next, modifiedIndex: change.index }, change, null);
    return { ...before, restart };
  });
  return { ...old, spec: { ...old.spec, services } };
}
