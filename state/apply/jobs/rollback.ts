import { type Job, retryVersion } from "../../jobs/job.ts";
import type { Rollout } from "../../jobs/rollout.ts";
import { stepsOf } from "../../jobs/steps.ts";
import type { ServiceSpec } from "../../spec.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import { same } from "../../equal.ts";
import { withoutMissing } from "../../jobs/dependencies.ts";
import { mayJoinOverlay } from "../../overlay/networks.ts";
import { jobSpecSchema } from "../../schemas/jobs/job.ts";
import { joinOverlay } from "../overlay/job-overlay.ts";
import { withFreeRoutes } from "../ingress/job-routes.ts";
import { withoutSecondStarts } from "../tasks/one-start.ts";
import { startRollouts } from "./rollout-start.ts";
import { checkSwarmNames } from "../swarm/names.ts";
import { type Earlier, rollbackScope } from "./rollback-scope.ts";
import { predates } from "../../replay-rules.ts";
import { withGuardsOf } from "../../ingress/guards.ts";

export interface Incident {
  readonly failure: NonNullable<Rollout["failure"]>;
  /** The service or step whose task has failed. */
  readonly cause: ServiceSpec;
  /** The services whose updates have failed, as they were before. */
  readonly failed: readonly Earlier[];
}

/**
 * Gives the job a new version in which the services of `rollbackScope` are as they were. Returns
 * false if they no longer fit the job.
 */
export function rollBack(
  tables: Tables,
  job: Job,
  { failure, cause, failed }: Incident,
  change: Change,
): boolean {
  const scope = rollbackScope(tables, job, cause, failed);
  const from = scope.get(failure.service);
  if (from === undefined) return false;
  const names = [...scope.keys()];
  const earlier = job.spec.services.map((service) => {
    const old = scope.get(service.name)?.spec;
    if (old === undefined) return service;
    return tables.cluster.featureLevel >= 5 ? withGuardsOf(job.spec.services, old) : old;
  });
  const services = withFreeRoutes(tables, job, earlier);
  // Only `service-remove` makes dependencies optional. An old version cannot work without a service
  // that the failed file has dropped.
  const wanted = {
    ...job.spec,
    services: job.removed?.[0] === undefined ? services : withoutMissing(services),
  };
  if (!jobSpecSchema.safeParse(wanted).success) return false;
  if (checkSwarmNames(tables, wanted) !== null) return false;
  // The other services keep their tasks, which would have no addresses in the overlay.
  const staysOutside = job.spec.services.some(
    (each) => mayJoinOverlay(each) && each.overlay === undefined,
  );
  const spec = joinOverlay(tables, { ...job, spec: wanted }, wanted, { ...job, staysOutside });
  if ("code" in spec) return false;
  const version = job.version + 1;
  const serviceVersions = { ...job.serviceVersions };
  for (const name of names) serviceVersions[name] = version;
  const times = { updatedAtMs: change.timeMs, modifiedIndex: change.index };
  const next = { ...withoutSecondStarts(tables, job), ...times, version, spec, serviceVersions };
  const started = startRollouts(tables, job, next, { kind: "rollback", failure }, change);
  const isJoint = !predates(tables.cluster.featureLevel, "joint-rollback");
  const part = failure.cause === "canary" ? "its canary" : `slot ${failure.slot}`;
  const what = failure.step === undefined ? part : `the step ${failure.step}`;
  const who = !isJoint
    ? failure.service
    : names.length > 4
      ? `${names.length} services`
      : names.join(", ");
  const message = `version ${version} rolls ${who} back to version ${from.version}, because ${what} has failed`;
  // Later commits may have left the service as it was, and changed others.
  const equal = tables.history.of(job.name).findLast((each) => same(each.services, spec.services));
  const stamp = tables.history.stampFrom(job.name, equal?.version ?? from.version);
  // An update that the failed one took over has never served either.
  if (isJoint) tables.history.mark(job.name, from.version + 1, job.version, true);
  const marked = isJoint ? withRecords(job, started, failure.version, names) : started;
  tables.putJob(marked, change, null, message, stamp);
  return true;
}

/** Marks `job` as a rollback of these services, which neither need a step nor start one again. */
function withRecords(old: Job, job: Job, failed: number, services: readonly string[]): Job {
  const { version } = job;
  const retryVersions = { ...job.retryVersions };
  for (const step of old.spec.services.flatMap(stepsOf))
    retryVersions[step] ??= retryVersion(old, step);
  const clearedVersions = { ...job.clearedVersions };
  for (const name of services) clearedVersions[name] = version;
  return { ...job, retryVersions, clearedVersions, undone: { version, failed, services } };
}
