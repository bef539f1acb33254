import { type Job, serviceVersion } from "../../jobs/job.ts";
import { dependentBackends, openRollout, type Rollout } from "../../jobs/rollout.ts";
import { isStep, neededBy, stepsOf } from "../../jobs/steps.ts";
import { writesData } from "../../jobs/update-order.ts";
import { imageKeyOf } from "../../services/image.ts";
import { hasSameTasks } from "../../services/service-change.ts";
import { isBatch } from "../../services/slots.ts";
import type { ServiceSpec } from "../../spec.ts";
import type { Tables } from "../../tables/tables.ts";
import { removedFile } from "../configs/pins.ts";
import { isComplete, presentTasks } from "./step-records.ts";
import { predates } from "../../replay-rules.ts";

/* Decides which services an automatic rollback covers. See decision 0051. */

/** A service as it was in a version of its job. */
export type Earlier = NonNullable<Rollout["from"]>;

/** The version to which the open update of a service would return. */
export function updatedFrom(job: Job, service: string): Earlier | null {
  const rollout = openRollout(job, service);
  return rollout?.kind === "update" ? rollout.from : null;
}

/**
 * Returns what goes back, by name: the `failed` services, the updates that wait for them, and the
 * services that were released with them. `cause` is the service or step whose task has failed.
 */
export function rollbackScope(
  tables: Tables,
  job: Job,
  cause: ServiceSpec,
  failed: readonly Earlier[],
): ReadonlyMap<string, Earlier> {
  const { services } = job.spec;
  const scope = new Map(failed.map((each) => [each.spec.name, each]));
  const version = Math.min(...failed.map((each) => each.version));
  const isJoint =
    !predates(tables.cluster.featureLevel, "joint-rollback") && hasDefaultAction(cause);
  const images = new Map(isJoint ? services.map((each) => [each, imageIds(job, each)]) : []);
  // A database may have converted its files, and its helpers often run its image.
  const needed = neededBy(job.spec, cause);
  const sharesImage = (a: ServiceSpec, b: ServiceSpec): boolean =>
    images.get(a)?.some((id) => images.get(b)?.includes(id)) === true;
  const isOwnCode = (service: ServiceSpec): boolean =>
    services.some((step) => stepsOf(service).includes(step.name) && sharesImage(service, step)) ||
    job.builds?.some((each) => each.service === service.name) === true;
  const mayBeDatabase = (service: ServiceSpec): boolean =>
    writesData(service) && (needed.has(service.name) || !isOwnCode(service));
  const follows = (service: ServiceSpec, leader: ServiceSpec, since: number): boolean =>
    [service, leader].every(hasDefaultAction) &&
    sharesImage(service, leader) &&
    !mayBeDatabase(service) &&
    changedTogether(tables, job, [service.name, leader.name], since);
  // Each leader has the version to which its followers go.
  const leaders = new Map(
    [cause, ...services.filter(({ name }) => scope.has(name))].map((each) => [each, version]),
  );
  // A map also visits the services that are added during the loop.
  for (const [leader, since] of leaders) {
    const backends = dependentBackends(job, leader.name);
    for (const service of services) {
      const { name, dependsOn } = service;
      const isBackend = backends.includes(name);
      const target = isBackend ? backendTarget(job, name, since) : since;
      if ((scope.get(name)?.version ?? Infinity) <= target) continue;
      const waits = scope.has(leader.name) && dependsOn.some((on) => on.service === leader.name);
      const isTaken = isBackend || follows(service, leader, since);
      const earlier =
        (isTaken ? earlierOf(tables, job, service, target) : null) ??
        (waits ? updatedFrom(job, name) : null);
      if (earlier === null) continue;
      scope.set(name, earlier);
      leaders.set(service, target);
    }
  }
  return scope;
}

/** A backend keeps its last release with which the frontend's version `since` has answered. */
function backendTarget(job: Job, backend: string, since: number): number {
  const { answers } = job.rollouts?.find(({ service }) => service === backend) ?? {};
  return Math.max(since, answers?.fromVersion ?? since);
}

/** Returns the service as it was in `version`. Null if it cannot or need not go back there. */
export function earlierOf(
  tables: Tables,
  job: Job,
  service: ServiceSpec,
  version: number | undefined,
): Earlier | null {
  const { name } = service;
  if (version === undefined || wouldRunAgain(tables, job, service)) return null;
  const from = updatedFrom(job, name);
  if (openRollout(job, name) !== null && (from === null || from.version <= version)) return from;
  const earlier = fromHistory(tables, job, service, version);
  return earlier === null || hasSameTasks(earlier.spec, service) ? null : earlier;
}

/** Returns the service as it was in `version`. Null if that is forgotten, or can no longer run. */
export function fromHistory(
  tables: Tables,
  job: Job,
  service: ServiceSpec,
  version: number | undefined,
): Earlier | null {
  const { name, replicas } = service;
  const earlier = tables.history.serviceAt(job.name, name, version);
  if (earlier?.spec.type !== service.type) return null;
  if (removedFile(tables, job.name, [earlier.spec]) !== undefined) return null;
  // A rollback does not undo a later scaling.
  const submitted = tables.history.serviceAt(job.name, name, serviceVersion(job, name));
  if (submitted?.spec.replicas === replicas) return earlier;
  return { ...earlier, spec: { ...earlier.spec, replicas } };
}

/** Whether the service may be a migration, which its old spec would start once more. */
function wouldRunAgain(tables: Tables, job: Job, service: ServiceSpec): boolean {
  const { name, schedule, restart } = service;
  if (schedule !== undefined) return false;
  if (isBatch(service) || isStep(job.spec, name)) return true;
  if (restart.condition === "any") return false;
  const wasRunning = job.rollouts?.some((each) => each.service === name) === true;
  return !wasRunning || presentTasks(tables, job, name).some(isComplete);
}

/** An explicit `failure_action` concerns only its own service, as in Swarm. */
function hasDefaultAction({ update }: ServiceSpec): boolean {
  return update?.failureAction === undefined;
}

/** Services run the same code if they share the name, the content or the build of their image. */
function imageIds({ builds }: Job, service: ServiceSpec): readonly string[] {
  const { name, image, imagePin } = service;
  const build = builds?.find((each) => each.service === name && each.key === imagePin?.content);
  return [image, imageKeyOf(service), imagePin?.id, build?.inputs.hash].flatMap((id) => id ?? []);
}

/** Whether one version after `since` changed all of them. The Docker API changes one at a time. */
function changedTogether(
  { history }: Tables,
  job: Job,
  names: readonly string[],
  since: number,
): boolean {
  const changes = (name: string, version: number): boolean => {
    if (serviceVersion(job, name) === version) return true;
    const before = history.serviceAt(job.name, name, version - 1);
    const after = history.serviceAt(job.name, name, version);
    return before !== null && after !== null && !hasSameTasks(before.spec, after.spec);
  };
  return history
    .of(job.name)
    .some(({ version }) => version > since && names.every((name) => changes(name, version)));
}
