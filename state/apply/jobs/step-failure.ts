import type { PlanAction } from "../../command.ts";
import { hasFailedStep, type Job, serviceVersion } from "../../jobs/job.ts";
import { openRollout, type Rollout, rulesOf } from "../../jobs/rollout.ts";
import { isCleared, reachedFrom, stepsOf } from "../../jobs/steps.ts";
import type { ServiceSpec } from "../../spec.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import { type Earlier, earlierOf, fromHistory, updatedFrom } from "./rollback-scope.ts";
import { rollBack } from "./rollback.ts";
import { withClearedVersions } from "./step-records.ts";
import { predates } from "../../replay-rules.ts";
import { holdRollback } from "./comparison.ts";

/**
 * Records that a step has failed for good. The services that wait for it return to what serves.
 * A rollout that may not or cannot do so is paused.
 */
export function failStep(
  tables: Tables,
  { job: name, failure: record }: Extract<PlanAction, { kind: "step-failed" }>,
  change: Change,
): boolean {
  const old = tables.jobs.rows.get(name);
  const step = old?.spec.services.find((each) => each.name === record.step);
  if (old?.version !== record.version || step === undefined) return false;
  if (record.task && tables.tasks.all.get(record.task)?.mustRestart === true) return false;
  const others = old.failedSteps?.filter((each) => each.step !== step.name) ?? [];
  const job = { ...withClearedVersions(tables, old, old), failedSteps: [...others, record] };
  const waiting = job.spec.services.filter((service) => waitsFor(job, service, step.name));
  const failureOf = (service: string): NonNullable<Rollout["failure"]> => ({
    ...record,
    service,
    version: serviceVersion(job, service),
  });
  const rollouts = job.rollouts?.map((rollout): Rollout => {
    const { state, service } = rollout;
    if (state !== "running" || !waiting.some((each) => each.name === service)) return rollout;
    return { ...rollout, state: "paused", failure: failureOf(service) };
  });
  const paused = { ...job, ...(rollouts && { rollouts }), modifiedIndex: change.index };
  const failed = waiting.flatMap((service) => wayBack(tables, job, service) ?? []);
  const failure = failed[0] && failureOf(failed[0].spec.name);
  const incident = failure && { failure, cause: step, failed };
  if (incident && holdRollback(tables, paused, incident, change)) return true;
  if (incident && rollBack(tables, paused, incident, change)) return true;
  const message = hasFailedStep(old, step.name) ? null : `the step ${step.name} has failed`;
  tables.putJob(paused, change, null, message);
  return true;
}

function wayBack(tables: Tables, job: Job, service: ServiceSpec): Earlier | null {
  const rollout = openRollout(job, service.name);
  const cleared = job.clearedVersions?.[service.name];
  if (rollout === null) return earlierOf(tables, job, service, cleared);
  if (rollout.kind !== "update" || rulesOf(service, rollout).failureAction !== "rollback")
    return null;
  if (predates(tables.cluster.featureLevel, "late-rollouts")) return rollout.from;
  // Unhealthy old tasks may recover, whereas the new version can never start.
  return rollout.from ?? fromHistory(tables, job, service, cleared);
}

function waitsFor(job: Job, service: ServiceSpec, step: string): boolean {
  const { name } = service;
  if (job.stopped.includes(name) || !reachedFrom(job.spec, service, stepsOf).has(step))
    return false;
  // A restart that came with the step needs it too, although the service has not changed.
  const cameWithIt = serviceVersion(job, name) === serviceVersion(job, step);
  return !isCleared(job, name) || (cameWithIt && updatedFrom(job, name) !== null);
}
