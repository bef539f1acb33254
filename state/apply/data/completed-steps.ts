import { taskId } from "../../ids.ts";
import { hasSwarmMeaning, type Job } from "../../jobs/job.ts";
import { isOutdated } from "../../jobs/rollout.ts";
import { isStep } from "../../jobs/steps.ts";
import { hasSameTasks } from "../../services/service-change.ts";
import { isGlobal } from "../../services/slots.ts";
import type { ServiceSpec } from "../../spec.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import type { Task } from "../../tasks/task.ts";
import { stopTask } from "../stop-task.ts";

/* The data of a snapshot has the work of its completed steps, so a restore must not repeat it. */

/** Returns the steps that have completed as they are in the job's version. */
export function completedSteps({ cluster, history, tasks }: Tables, job: Job): readonly string[] {
  if (cluster.featureLevel < 5 || hasSwarmMeaning(job)) return [];
  return job.spec.services.flatMap(({ name }) => {
    const step = isStep(job.spec, name) && history.serviceAt(job.name, name, job.version)?.spec;
    if (!step || isGlobal(step) || step.schedule !== undefined) return [];
    const hasCompleted = (slot: number): boolean => {
      const last = tasks.ofSlot(job.name, name, slot).findLast(({ released }) => released !== null);
      return last?.state === "complete" && !last.isCheck && hasSameTasks(last.spec, step);
    };
    return slotsOf(step).every(hasCompleted) ? name : [];
  });
}

/** Gives each slot of these steps a completed task, because the original may be forgotten. */
export function completeSteps(
  tables: Tables,
  job: Job,
  names: readonly string[],
  change: Change,
): void {
  let created = 0;
  for (const spec of job.spec.services.filter(({ name }) => names.includes(name)))
    for (const slot of slotsOf(spec)) {
      const tasks = [...tables.tasks.ofSlot(job.name, spec.name, slot)];
      const last = tasks.at(-1);
      if (last?.state === "complete" && !isOutdated(job, last)) continue;
      for (const each of tasks) stopTask(tables, each, "a snapshot is restored", change);
      const task: Task = {
        id: taskId(`${change.index.toString(36)}-${created++}`),
        job: job.name,
        service: spec.name,
        slot,
        node: null,
        ports: [],
        address: null,
        usedVolumes: [],
        state: "complete",
        desired: "running",
        healthy: null,
        pause: null,
        released: 0,
        attempts: 0,
        isFailing: false,
        exitCode: 0,
        message: "had completed when the restored snapshot was taken",
        previous: last?.id ?? null,
        reinstatedIndex: null,
        rejections: 0,
        createdAtMs: change.timeMs,
        startedAtMs: null,
        finishedAtMs: change.timeMs,
        modifiedIndex: change.index,
        version: job.version,
        spec,
      };
      tables.putTask(task, change, task.message);
    }
}

function slotsOf({ replicas }: ServiceSpec): readonly number[] {
  return Array.from({ length: replicas }, (_, at) => at + 1);
}
