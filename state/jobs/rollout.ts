import type { Canary } from "./canary.ts";
import { type Job, serviceVersion } from "./job.ts";
import type { DataOf } from "../schemas/data-of.ts";
import { jobSpecSchema } from "../schemas/jobs/job.ts";
import type { rolloutFailureSchema, rolloutSchema } from "../schemas/jobs/rollout.ts";
import { hasSameTasks } from "../services/service-change.ts";
import type { ServiceSpec } from "../spec.ts";
import { isUp, type Task } from "../tasks/task.ts";
import { dataMounts } from "../tasks/volume.ts";
import { haveSameImage } from "../services/image.ts";

/* The rules of rollouts that both the scheduler and the replicated state follow. */

export interface Rollout extends DataOf<typeof rolloutSchema> {}
export interface RolloutFailure extends DataOf<typeof rolloutFailureSchema> {}

/** The default of `monitor`, as in Docker Swarm. */
export const MONITOR_MS = 5_000;

export interface RolloutRules {
  /** Infinity means all slots at once. */
  readonly parallelism: number;
  readonly delayMs: number;
  readonly monitorMs: number;
  readonly maxFailureRatio: number;
  readonly failureAction: "pause" | "continue" | "rollback";
  /** Null means start-first if nothing forbids it. */
  readonly order: "start-first" | "stop-first" | null;
}

/** Returns the rules of a rollout with their defaults. Moves (null) follow those of an update. */
export function rulesOf(service: ServiceSpec, rollout: Rollout | null): RolloutRules {
  const config = (rollout?.kind === "rollback" ? service.rollback : service.update) ?? {};
  const { parallelism = 1, delayMs = 0, monitorMs = MONITOR_MS, maxFailureRatio = 0 } = config;
  return {
    parallelism: parallelism === 0 ? Infinity : parallelism,
    delayMs,
    monitorMs,
    maxFailureRatio,
    failureAction: config.failureAction ?? "rollback",
    // A service that must not run twice in an update must not do so on the way back either.
    order: config.order ?? service.update?.order ?? null,
  };
}

/** Returns the running or paused rollout of a service, or null. */
export function openRollout(job: Job, service: string): Rollout | null {
  return job.rollouts?.find((each) => each.service === service && each.state !== "done") ?? null;
}

/** Returns the canary that holds this rollout back, or null. */
export function openCanary(rollout: Rollout | null | undefined): Canary | null {
  const canary = rollout?.state === "running" ? rollout.canary : undefined;
  return canary === undefined || canary.outcome !== undefined ? null : canary;
}

/** Returns the open updates of the services that this one depends on. Its own waits for them. */
export function updatesAhead(job: Job, { dependsOn }: ServiceSpec): readonly Rollout[] {
  return dependsOn
    .flatMap(({ service }) =>
      job.stopped.includes(service) ? [] : (openRollout(job, service) ?? []),
    )
    .filter(({ kind }) => kind === "update");
}

/**
 * Names the backends that go back with this service, because a route has failed in its old version
 * since their updates. A backend stays if a step has broken its own old version.
 */
export function dependentBackends(job: Job, service: string): readonly string[] {
  return job.spec.services.flatMap((backend) => {
    const { answers } = job.rollouts?.find((each) => each.service === backend.name) ?? {};
    if (answers?.needsUpdateOf?.includes(service) !== true) return [];
    const mayGoBack = rulesOf(backend, null).failureAction === "rollback";
    return mayGoBack && answers.afterStep?.hasAnswered !== false ? backend.name : [];
  });
}

export function isOutdated(job: Job, task: Task): boolean {
  return task.version < serviceVersion(job, task.service);
}

export function isStartedBy(rollout: Rollout | null, job: Job, task: Task): boolean {
  if (rollout === null || isOutdated(job, task)) return false;
  if (task.trial !== undefined) return true;
  return task.promotedAtMs !== undefined && task.createdAtMs >= rollout.startedAtMs;
}

/** Whether the task counts toward the promised healthy count of its service. */
export function counts(task: Task | undefined): boolean {
  return task !== undefined && task.trial === undefined && isUp(task);
}

/** Whether a rollout may bring its new version to this slot. */
export function mayAdvance(rollout: Rollout | null, slot: number): boolean {
  if (openCanary(rollout)?.slots.includes(slot) === false) return false;
  return rollout?.state === "running" && !rollout.failedSlots.includes(slot);
}

/** Whether an outdated task has the version in which slots wait for their turn. */
export function hasOldVersion(job: Job, task: Task): boolean {
  const from = openRollout(job, task.service)?.from ?? null;
  return from !== null && isOutdated(job, task) && hasSameTasks(task.spec, from.spec);
}

export type TaskVersion = Pick<Task, "version" | "spec" | "trial" | "isCheck">;

/** Returns the version of the task that follows `last`, which has ended. Undefined: a new slot. */
export function versionAfter(job: Job, service: ServiceSpec, last: Task | undefined): TaskVersion {
  const current = { version: job.version, spec: service };
  const rollout = openRollout(job, service.name);
  const isUpdated = last !== undefined && last.trial === undefined && !isOutdated(job, last);
  const isReplaced = last?.hasTurn === true || last?.movedFrom !== undefined;
  if (rollout === null || isUpdated) return isReplaced ? { ...current, trial: "alone" } : current;
  const hasTurn = last === undefined || last.hasTurn === true || last.trial === "alone";
  const advances = hasTurn && openCanary(rollout) === null && mayAdvance(rollout, last?.slot ?? 0);
  const isKept = rollout.keepsSlots === true && last !== undefined && hasTried(job, rollout, last);
  if (rollout.from === null || advances || isKept) return { ...current, trial: "alone" };
  return rollout.from;
}

/** Whether the slot's data may no longer fit the version that the rollout comes from. */
function hasTried(job: Job, { kind, from, conversion }: Rollout, last: Task): boolean {
  // A user may restore the data that this version needs, and the other one would convert it again.
  if (kind === "rollback")
    return last.trial === "alone" && !isOutdated(job, last) && last.state !== "rejected";
  // One replica converts the data of all.
  const sharesData = dataMounts(job.name, last.spec).some((it) => it.isCommon && !it.readOnly);
  if (conversion !== undefined && sharesData) return true;
  const mayHaveWritten = last.startedAtMs !== null || conversion !== undefined;
  return mayHaveWritten && from !== null && !haveSameImage(last.spec, from.spec);
}

/** Returns the version of a successor of `task`. Outside a running rollout, it is the same. */
export function versionBeside(job: Job, service: ServiceSpec, task: Task): TaskVersion {
  const staysOld = isOutdated(job, task) && !mayAdvance(openRollout(job, service.name), task.slot);
  const { version, spec } = staysOld ? task : { version: job.version, spec: service };
  return { version, spec, trial: "beside" };
}

/** Returns the job for a restore. That has no rollout, so a canary would get all requests. */
export function withoutCanaries(job: Job): Job {
  const services = job.spec.services.map((service) => {
    const rollout = openRollout(job, service.name);
    return (rollout?.canary && !rollout.canary.outcome && rollout.from?.spec) || service;
  });
  const spec = { ...job.spec, services };
  return jobSpecSchema.safeParse(spec).success ? { ...job, spec } : job;
}
