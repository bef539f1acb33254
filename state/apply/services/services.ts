import { type Fault, fault } from "../../../lib/errors.ts";
import { checkClaims } from "../../access/claims.ts";
import type { CommandOf } from "../../command.ts";
import { checkConfig } from "../../config-content.ts";
import { withoutMissing } from "../../jobs/dependencies.ts";
import { same } from "../../equal.ts";
import { hasSwarmMeaning, type Job, retryVersion } from "../../jobs/job.ts";
import { type Outcome, refused } from "../../outcome.ts";
import { openRollout } from "../../jobs/rollout.ts";
import { problemOf } from "../../schemas/data-of.ts";
import { jobProblems, MAX_SERVICES } from "../../schemas/jobs/job.ts";
import { serviceSchema } from "../../schemas/services/service.ts";
import { hasSameTasks } from "../../services/service-change.ts";
import type { ServiceRecord } from "../../jobs/service-record.ts";
import type { JobSpec, ServiceSpec } from "../../spec.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import { applyConfigPut, checkSpace } from "../configs/configs.ts";
import { checkImages, pinImages } from "../jobs/images.ts";
import { joinOverlay } from "../overlay/job-overlay.ts";
import { applyAskedRemoval } from "../jobs/removal.ts";
import { checkScale, replicasOfStep } from "../jobs/verbs.ts";
import { stopTask } from "../stop-task.ts";
import { checkExternal, missingNetwork } from "../overlay/networks.ts";
import { withoutSecondStarts } from "../tasks/one-start.ts";
import { pinFiles } from "../configs/pins.ts";
import { startRollouts } from "../jobs/rollout-start.ts";
import { checkModes } from "../jobs/checks.ts";
import { checkGrowth } from "../size-limits.ts";
import { checkNewName, checkSwarmNames } from "../swarm/names.ts";
import { partOf, wholeRollouts, wholeSpec } from "./job-part.ts";
import { serviceNamed } from "../../jobs/service-index.ts";
import { withImpliedSharing } from "../../data/replicas.ts";

/* Commands for one service. They leave the other services of its job alone. See decision 0056. */

/** A service with its pins, on its way into a job. */
interface Draft extends Pick<Job, "refreshed"> {
  readonly job: string;
  readonly service: ServiceSpec;
  readonly kind: "update" | "rollback";
  readonly staysStopped?: boolean;
}

/** Stores the service and its login together, so that a refusal replaces no login that works. */
export function applyWithLogin(
  tables: Tables,
  command: CommandOf<"service-put">,
  change: Change,
): Outcome {
  const { login } = command;
  if (login === undefined) return applyServicePut(tables, command, change);
  const problem =
    checkConfig("secret", login.name, login.data) ?? checkSpace(tables, "secret", [login]);
  const outcome = problem === null ? applyServicePut(tables, command, change) : refused(problem);
  if (outcome.kind === "done")
    applyConfigPut(tables, "secret", { ...login, ifVersion: null }, change);
  return outcome;
}

/** Creates or updates a service. Unless it `staysStopped`, it runs from now on. */
function applyServicePut(
  tables: Tables,
  command: CommandOf<"service-put">,
  change: Change,
): Outcome {
  const { job, service: submitted, ifIndex, images = [], staysStopped } = command;
  const removed = command.ifNetworks?.find((name) => !tables.networks.rows.has(name));
  if (removed !== undefined) return refused(missingNetwork(removed));
  const found =
    ifIndex === 0
      ? checkNewName(tables, job, submitted)
      : recordAt(tables, job, submitted.name, ifIndex);
  if (found !== null && "code" in found) return refused(found);
  const old = liveJob(tables, job);
  const pinned = pinFiles(tables, { name: job, services: [submitted] }, [], false);
  if ("code" in pinned) return refused(pinned);
  const { spec, refreshed: own = [] } = pinImages(old, pinned.spec, images, change.timeMs);
  // A client that asks for stop-first accepts the gap, and expects its `failure_action`.
  const problem = submitted.update?.order === "stop-first" ? null : checkImages(tables, old, spec);
  if (problem !== null) return refused(problem);
  const [service = submitted] = spec.services;
  const others = old?.refreshed?.filter((each) => each.service !== service.name) ?? [];
  const times = own.length === 0 ? {} : { refreshed: [...others, ...own] };
  return putService(
    tables,
    { job, service, kind: "update", staysStopped: staysStopped === true, ...times },
    change,
  );
}

/** Swaps the spec of a service with its previous one, which keeps its image and its files. */
export function applyServiceRollback(
  tables: Tables,
  { job, service: name, ifIndex }: CommandOf<"service-rollback">,
  change: Change,
): Outcome {
  const record = recordAt(tables, job, name, ifIndex);
  if ("code" in record) return refused(record);
  const service = record.previous;
  if (service === null) {
    const message = `Service "${name}" of job "${job}" has no previous spec`;
    const hint = `\`orch job history ${job}\` lists the versions of the whole job.`;
    return refused(fault("conflict", message, hint, { job, service: name }));
  }
  const pinned = pinFiles(tables, { name: job, services: [service] }, [], false);
  if ("code" in pinned) return refused(pinned);
  return putService(tables, { job, service, kind: "rollback" }, change);
}

/** Removes a service, even if others depend on it. The last service takes its job along. */
export function applyServiceRemove(
  tables: Tables,
  { job, service: name, createdVersion }: CommandOf<"service-remove">,
  change: Change,
): Outcome {
  const old = liveJob(tables, job);
  const service = old && serviceNamed(old.spec, name);
  if (!old || !service || tables.serviceRecords.of(job, name)?.createdVersion !== createdVersion)
    return refused(noSuchService(job, name));
  if (old.spec.services.length === 1) {
    const outcome = applyAskedRemoval(tables, { kind: "job-remove", job, force: true }, change);
    if (outcome.kind === "refused") return outcome;
    return { kind: "done", changed: true, version: old.version };
  }
  const part = partOf(tables, old, service);
  const services = withoutMissing(part.spec.services.filter((each) => each.name !== name));
  const problem = checkSpec(part, { name: job, services }, 0);
  if (problem !== null) return refused(problem);
  const spec = wholeSpec(old, part, { name: job, services }, name);
  const next = nextVersion(withoutSecondStarts(tables, old), spec, name, false, change);
  const { version } = next;
  const rollouts = old.rollouts?.filter((each) => each.service !== name) ?? [];
  const removed = removeTasks(tables, next, [name], change);
  tables.putJob({ ...next, rollouts, removed }, change, name, `version ${version} removes ${name}`);
  return { kind: "done", changed: true, version };
}

function putService(tables: Tables, draft: Draft, change: Change): Outcome {
  const { job: jobName, service: asked, kind, staysStopped = false, ...times } = draft;
  const { name } = asked;
  const present = liveJob(tables, jobName);
  const service = present && asked.replicas > 1 ? sharing(tables, present, asked) : asked;
  const old = present && { ...withoutDoneRollout(present, name), ...times };
  const stopped = old?.stopped.filter((other) => staysStopped || other !== name) ?? [];
  const part = old && partOf(tables, old, service);
  const spec = specWith(tables, old, part, { job: jobName, service, stopped });
  if ("code" in spec) return refused(spec);
  if (old === undefined || part === undefined)
    return createJob(tables, { spec, ...times }, name, change);
  const isHalted = old.stopped.includes(name) || openRollout(old, name)?.state === "paused";
  if (!isHalted && same(part.spec, spec)) {
    const message = `${name} was submitted without a change`;
    tables.serviceRecords.touch(old, name, change);
    tables.putJob({ ...old, modifiedIndex: change.index }, change, name, message);
    return { kind: "done", changed: false, version: old.version };
  }
  const before = serviceNamed(part.spec, name);
  const after = serviceNamed(spec, name) ?? service;
  // As in Swarm, a task that has completed runs again after its service was scaled to 0.
  const isRevived =
    before?.replicas === 0 && after.replicas > 0 && after.restart.condition !== "any";
  const isRenewed = isHalted || isRevived || before === undefined || !hasSameTasks(before, after);
  const whole = wholeSpec(old, part, spec, name);
  const next = nextVersion(withoutSecondStarts(tables, old), whole, name, isRenewed, change);
  const { version } = next;
  const started = startRollouts(
    tables,
    part,
    { ...next, spec, stopped },
    { kind, isOfSwarm: true },
    change,
  );
  const job = { ...started, spec: whole, ...wholeRollouts(old, part, started, name) };
  const cause = kind === "rollback" ? `rolls ${name} back` : causeOf(before, after);
  const hasSameCode = before !== undefined && hasSameTasks(before, after);
  const stamp = hasSameCode ? tables.history.stampFrom(jobName, old.version) : undefined;
  tables.putJob(job, change, name, `version ${version} ${cause}`, stamp);
  return { kind: "done", changed: true, version };
}

/** A job from a Compose file keeps its meaning if a client of the Docker API scales a service. */
function sharing(tables: Tables, job: Job, service: ServiceSpec): ServiceSpec {
  if (hasSwarmMeaning(job) || service.volumes.length === 0) return service;
  const services = [service, ...job.spec.services.filter(({ name }) => name !== service.name)];
  return withImpliedSharing(tables.data, job, { name: job.name, services }).services[0] ?? service;
}

/** Clients would take the result of an earlier rollout for that of their own change. */
function withoutDoneRollout(job: Job, name: string): Job {
  const rollouts = job.rollouts?.filter((each) => each.service !== name || each.state !== "done");
  return rollouts === undefined ? job : { ...job, rollouts };
}

function causeOf(before: ServiceSpec | undefined, after: ServiceSpec): string {
  const { name, replicas } = after;
  if (before === undefined) return `adds ${name}`;
  const isScaled = before.replicas !== replicas && hasSameTasks(before, after);
  return isScaled ? `scales ${name} to ${replicas}` : `updates ${name}`;
}

/** Returns the part `old` of a job with this service in it. A fault means that nothing changed. */
function specWith(
  tables: Tables,
  whole: Job | undefined,
  old: Job | undefined,
  { job, service, stopped }: Pick<Draft, "job" | "service"> & Pick<Job, "stopped">,
): JobSpec | Fault {
  const { name, replicas } = service;
  const before = old && serviceNamed(old.spec, name);
  const counts = new Map([[name, replicas]]);
  const known = (old?.spec.services ?? []).map((each) => {
    if (each === before) return service;
    return replicasOfStep(each, counts) === undefined ? each : { ...each, replicas: 1 };
  });
  const spec = { name: job, services: withoutMissing(before ? known : [...known, service]) };
  return (
    checkModes(old, spec) ??
    (replicas > 1 ? checkScale(job, service, replicas) : null) ??
    checkExternal(tables, job, service) ??
    checkSwarmNames(tables, spec) ??
    checkClaims(tables, whole?.spec, spec) ??
    checkSpec(old, spec, (whole?.spec.services.length ?? 0) + (before ? 0 : 1)) ??
    (whole && old && checkGrowth(whole.spec, old.spec, spec)) ??
    joinOverlay(tables, old, spec, { stopped, only: [name] })
  );
}

/** Checks what `jobSpecSchema` does, except for unchanged services. The job has `count` in all. */
function checkSpec(
  old: Job | undefined,
  { name: job, services }: JobSpec,
  count: number,
): Fault | null {
  const known = new Set(old?.spec.services);
  const [problem] = [
    ...(count > MAX_SERVICES ? [`it has ${MAX_SERVICES} services already`] : []),
    ...services.flatMap((each) => (known.has(each) ? [] : (problemOf(serviceSchema, each) ?? []))),
    ...jobProblems(services).map(
      ({ path: [index], message }) => `${services[Number(index)]?.name ?? "services"}: ${message}`,
    ),
  ];
  if (problem === undefined) return null;
  const hint = `\`orch job export ${job}\` shows the services of the job.`;
  return fault("invalid", `Job "${job}" cannot be changed: ${problem}`, hint, { job });
}

/** Returns the next version of a job, which is new only for the service `name`. */
function nextVersion(
  old: Job,
  spec: JobSpec,
  name: string,
  isRenewed: boolean,
  change: Change,
): Job {
  const version = old.version + 1;
  const serviceVersions: Record<string, number> = {};
  const retryVersions: Record<string, number> = {};
  for (const { name: each } of spec.services) {
    serviceVersions[each] =
      each === name && isRenewed ? version : (old.serviceVersions[each] ?? version);
    retryVersions[each] = each === name ? version : retryVersion(old, each);
  }
  return {
    ...old,
    version,
    spec,
    stopped: old.stopped.filter((other) => other !== name),
    serviceVersions,
    retryVersions,
    updatedAtMs: change.timeMs,
    modifiedIndex: change.index,
  };
}

/** If a job of this name is still being removed, the new job takes over its stopping tasks. */
function createJob(
  tables: Tables,
  content: Pick<Job, "spec" | "refreshed">,
  service: string,
  change: Change,
): Outcome {
  const { name } = content.spec;
  const leaving = tables.jobs.rows.get(name);
  if (leaving !== undefined) tables.removeJob(leaving, change);
  const version = tables.cluster.jobFloor + 1;
  const job: Job = {
    name,
    version,
    ...content,
    origin: tables.cluster.featureLevel >= 5 ? { kind: "docker-api" } : null,
    stopped: [],
    removing: false,
    serviceVersions: { [service]: version },
    createdAtMs: change.timeMs,
    updatedAtMs: change.timeMs,
    modifiedIndex: change.index,
  };
  const removed = removeTasks(tables, job, [...tables.tasks.services(name).keys()], change);
  tables.putJob({ ...job, removed }, change, service, `version ${version} adds ${service}`);
  return { kind: "done", changed: true, version };
}

/** Stops the tasks of these services, and returns the job's new list of removed services. */
function removeTasks(
  tables: Tables,
  { name, version, removed = [] }: Job,
  services: readonly string[],
  change: Change,
): NonNullable<Job["removed"]> {
  const slots = tables.tasks.services(name);
  for (const service of services)
    for (const task of [...(slots.get(service)?.values() ?? [])].flat())
      stopTask(tables, task, { code: "service-removed", version }, change);
  return [
    ...removed.filter(({ service }) => slots.has(service) && !services.includes(service)),
    ...services.map((service) => ({ service, version })),
  ];
}

function liveJob(tables: Tables, name: string): Job | undefined {
  const job = tables.jobs.rows.get(name);
  return job?.removing === true ? undefined : job;
}

function recordAt(
  tables: Tables,
  job: string,
  service: string,
  expected: number,
): ServiceRecord | Fault {
  const record = tables.serviceRecords.of(job, service);
  if (record?.job !== job) return noSuchService(job, service);
  const actual = record.modifiedIndex;
  if (actual === expected) return record;
  const message = `Service "${service}" of job "${job}" has the index ${actual}, not ${expected}`;
  const hint = "Read the service again, and decide whether you still want this change.";
  return fault("version-mismatch", message, hint, { job, service, expected, actual });
}

function noSuchService(job: string, service: string): Fault {
  const hint = "It may just have been removed. `docker service ls` shows all services.";
  return fault("not-found", `Job "${job}" has no service "${service}"`, hint, { job, service });
}
