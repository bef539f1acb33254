import { type Fault, fault } from "../../../lib/errors.ts";
import { didYouMean } from "../../../lib/suggest.ts";
import { checkClaims } from "../../access/claims.ts";
import type { CommandOf } from "../../command.ts";
import { same } from "../../equal.ts";
import { type Job, retryingAll, withoutFailures } from "../../jobs/job.ts";
import { withDependents } from "../../jobs/steps.ts";
import type { Stamp } from "../../jobs/job-history.ts";
import { CHANGED, type Outcome, refused, UNCHANGED } from "../../outcome.ts";
import type { JobSpec, ServiceSpec } from "../../spec.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import type { Task } from "../../tasks/task.ts";
import { checkSpace, putVersion } from "../configs/configs.ts";
import { isUnknown } from "../../tasks/engine.ts";
import { mustOutlast } from "../../jobs/dependencies.ts";
import { markKept } from "../tasks/resume.ts";
import { withoutSecondStarts } from "../tasks/one-start.ts";
import {
  checkTogether,
  chosenContents,
  recordsOfOthers,
  sparingOthers,
  withOthers,
} from "./only.ts";
import { type NewVersion, pinFiles } from "../configs/pins.ts";
import { settlePaths } from "./relative-paths.ts";
import { restoreData } from "../data/volumes.ts";
import { joinOverlay, portConflict, withoutOverlay } from "../overlay/job-overlay.ts";
import { routeConflict } from "../ingress/job-routes.ts";
import { checkImages, hasGotImage, pinImages } from "./images.ts";
import { dueSeeds, type Seed } from "../../tasks/seeds.ts";
import { isChosen } from "../../services/chosen.ts";
import { hasSameTasks } from "../../services/service-change.ts";
import { isBatch } from "../../services/slots.ts";
import { restoredOrigin, withNewestDefaults } from "./earlier-defaults.ts";
import { relaxRestarts } from "./restart-policy.ts";
import { startRollouts } from "./rollout-start.ts";
import { stepRetries } from "./step-records.ts";
import { checkGuessedName, checkModes } from "./checks.ts";
import { checkServiceSizes } from "../size-limits.ts";
import { checkStandalone, checkSwarmNames, withSwarmFields } from "../swarm/names.ts";
import { missingJob } from "../../jobs/missing-job.ts";
import { checkSharing, settleSharing } from "../data/common-data.ts";
import { stopTask } from "../stop-task.ts";
import { predates } from "../../replay-rules.ts";
import { withKeptImages } from "./kept-images.ts";
import { machineTies } from "../../data/ties.ts";
import { withImpliedSharing } from "../../data/replicas.ts";
import { withBindings } from "../overlay/bindings.ts";
import { writerConflict } from "../../clones/writers.ts";
import { checkSets, retryMirrorMoves } from "../data/mirrored-mounts.ts";

/**
 * Creates a job, or gives it a new version. All its services run from now on, even if they were
 * stopped. Nothing changes if the job already has this spec and no service was stopped. With
 * `only`, all this holds for the chosen services, and the others stay as they are.
 */
export function applyJobPut(
  tables: Tables,
  command: CommandOf<"job-put">,
  change: Change,
): Outcome {
  const { origin, images = [], only } = command;
  const old = tables.jobs.rows.get(command.spec.name);
  const obstacle = checkReplaceable(old, command);
  if (obstacle !== null) return refused(obstacle);
  const bound = withBindings(tables, old, command);
  const settled = settlePaths(tables, bound, command.caller, change, only);
  if ("code" in settled) return refused(settled);
  const pinned = pinFiles(tables, settled.spec, chosenContents(command), false);
  if ("code" in pinned) return refused(pinned);
  const imaged = pinImages(old, pinned.spec, withKeptImages(tables, old, command), change.timeMs);
  const { stopped, serviceVersions: kept, ...times } = recordsOfOthers(old, imaged, only);
  const whole = withOthers(tables, old, imaged.spec, only);
  const resolved = withImpliedSharing(tables.data, command, whole);
  const problem =
    checkWhole(tables, old, resolved, only) ??
    checkImages(tables, old, imaged.spec) ??
    checkAdded(tables, pinned.added);
  if (problem !== null) return refused(problem);
  const joined = joinOverlay(tables, old, resolved, { stopped, only, volumes: settled.records });
  if ("code" in joined) return refused(joined);
  const spec = withOthers(tables, old, withSwarmFields(old, joined), only);
  const tooLarge = checkServiceSizes(spec);
  if (tooLarge !== null) return refused(tooLarge);
  for (const path of settled.records)
    tables.putVolume(path, change, `the relative path ${path.name} stays on ${path.nodeName}`);
  settleSharing(tables, old?.spec, spec, change);
  retryMirrorMoves(tables, spec.name);
  // To submit a job again resumes its paused rollouts.
  const paused = (old?.rollouts ?? []).filter(
    ({ state, service }) => state === "paused" && isChosen(only, service),
  );
  const steps = stepRetries(tables, old, only);
  const isResumed = paused.length > 0 || steps.isDue;
  const isUnchanged = old?.stopped.length === stopped.length && !isResumed && same(old.spec, spec);
  // A mixture that a user submits becomes a version to which `orch rollback` may return.
  const isAdopted = only === undefined && tables.history.of(spec.name).at(-1)?.isMixed === true;
  if (isUnchanged && !isAdopted && !hasGotImage(tables, old, images))
    return keepVersion(tables, old, { ...old, ...times, origin: origin ?? old.origin }, change);
  const version = (old?.version ?? tables.cluster.jobFloor) + 1;
  const before = old && relaxRestarts(tables, old, spec, change);
  const renewed = [...(old?.stopped ?? []), ...steps.renewed];
  const job: Job = {
    ...(isUnchanged && withoutFailures(withoutSecondStarts(tables, old))),
    ...steps.kept,
    ...(old && only && sparingOthers(withoutSecondStarts(tables, old), only, isUnchanged)),
    name: spec.name,
    version,
    spec,
    ...sourceOf(tables, command, spec),
    ...times,
    stopped,
    removing: false,
    serviceVersions: {
      ...serviceVersions(tables, before, spec, version, renewed),
      ...Object.fromEntries(paused.map(({ service }) => [service, version])),
      ...kept,
    },
    createdAtMs: old?.createdAtMs ?? change.timeMs,
    updatedAtMs: change.timeMs,
    modifiedIndex: change.index,
  };
  putAdded(tables, spec.name, pinned.added, change);
  const started = startRollouts(tables, old, withNewestDefaults(job), { kind: "update" }, change);
  const cause = command.stamp?.variables === undefined ? "was submitted" : "has new variables";
  tables.putJob(started, change, null, `version ${version} ${cause}`, command.stamp);
  return { kind: "done", changed: true, version };
}

/** Under Compose, a loopback port opens on the machine of the command, so its task begins there. */
function sourceOf(
  { cluster }: Tables,
  { caller, origin }: CommandOf<"job-put">,
  { services }: JobSpec,
): Pick<Job, "origin" | "caller"> {
  const hasTies = services.some((each) => machineTies({ origin }, each).length > 0);
  return { origin, ...(cluster.featureLevel >= 5 && hasTies && caller && { caller }) };
}

/** Stores the origin, so that the name of a moved folder can be guessed after one submission. */
function keepVersion(tables: Tables, old: Job, submitted: Job, change: Change): Outcome {
  const next = withNewestDefaults(submitted);
  if (!same(old, next)) tables.putJob({ ...next, modifiedIndex: change.index }, change, null, null);
  return { kind: "done", changed: false, version: old.version };
}

function checkWhole(
  tables: Tables,
  old: Job | undefined,
  spec: JobSpec,
  only: readonly string[] | undefined,
): Fault | null {
  return (
    checkTogether(spec, only) ??
    checkStandalone(old, spec) ??
    checkSwarmNames(tables, spec) ??
    checkClaims(tables, old?.spec, spec) ??
    checkModes(old, spec) ??
    checkSets(tables.data, spec) ??
    checkSharing(tables, old?.spec, spec)
  );
}

function checkReplaceable(old: Job | undefined, command: CommandOf<"job-put">): Fault | null {
  const { spec, ifVersion, isNameGuessed, origin } = command;
  const current = old?.version ?? 0;
  if (old?.removing === true) return beingRemoved(old.name);
  if (ifVersion !== null && ifVersion !== current)
    return versionMismatch(spec.name, ifVersion, current);
  return old !== undefined && isNameGuessed ? checkGuessedName(old, origin) : null;
}

function checkAdded(tables: Tables, added: readonly NewVersion[]): Fault | null {
  const of = (wanted: NewVersion["kind"]): readonly NewVersion[] =>
    added.filter(({ kind }) => kind === wanted);
  return checkSpace(tables, "config", of("config")) ?? checkSpace(tables, "secret", of("secret"));
}

/** Puts the configs and secrets that came with a job into the state. */
function putAdded(tables: Tables, job: string, added: readonly NewVersion[], change: Change): void {
  for (const { kind, name, data, version } of added) {
    const message = `version ${version} came with the job`;
    putVersion(tables, kind, { name, job, data, version }, true, change, message);
  }
}

export function beingRemoved(job: string): Fault {
  const hint = `Repeat this when \`orch job ls\` no longer shows the job. \`orch job status ${job}\` shows what it waits for.`;
  return fault("conflict", `Job "${job}" is being removed`, hint, { job });
}

/**
 * Creates a job as it was in a backup. Services that were stopped in the backup stay stopped. If a
 * removed job of this cluster may have had the same name and version, the job gets a later version.
 * If the cluster has the same job and it was stopped, it runs again.
 */
export function applyJobRestore(
  tables: Tables,
  command: CommandOf<"job-restore">,
  change: Change,
  cause = "was restored from a backup",
): Outcome {
  const version = Math.max(command.version, tables.cluster.jobFloor + 1);
  const old = tables.jobs.rows.get(command.spec.name);
  const pinned = pinFiles(tables, command.spec, command.contents ?? [], true);
  if ("code" in pinned) return refused(pinned);
  const { spec, added } = pinned;
  const problem = checkRestored(old, { ...command, spec }) ?? checkSwarmNames(tables, spec);
  if (problem !== null) return refused(problem);
  const full = checkAdded(tables, added);
  if (full !== null) return refused(full);
  const names = spec.services.map((service) => service.name);
  if (old !== undefined) {
    const stillStopped = names.filter((name) => command.stopped.includes(name));
    return startJob(tables, old, stillStopped, cause, change, command.stamp);
  }
  const joined = joinOverlay(tables, undefined, spec, command);
  if ("code" in joined) return refused(joined);
  const job: Job = {
    name: spec.name,
    version,
    spec: joined,
    origin: restoredOrigin(tables, command),
    stopped: names.filter((name) => command.stopped.includes(name)),
    removing: false,
    serviceVersions: Object.fromEntries(names.map((name) => [name, version])),
    createdAtMs: change.timeMs,
    updatedAtMs: change.timeMs,
    modifiedIndex: change.index,
    ...(command.confinement && { confinement: command.confinement }),
  };
  putAdded(tables, spec.name, added, change);
  restoreData(tables, spec, command.volumes ?? [], change);
  tables.putJob(job, change, null, `version ${version} ${cause}`, command.stamp);
  return { kind: "done", changed: true, version };
}

function checkRestored(old: Job | undefined, command: CommandOf<"job-restore">): Fault | null {
  const { spec, stopped, version } = command;
  const details = { job: spec.name, version };
  if (old !== undefined && (old.removing || old.stopped.length < old.spec.services.length)) {
    const message = `Job "${spec.name}" already exists, so it was not restored`;
    const hint = "Restore it into a cluster that has no job with this name.";
    return fault("conflict", message, hint, details);
  }
  if (old !== undefined && !same(withoutOverlay(old.spec), withoutOverlay(spec))) {
    const message = `Job "${spec.name}" exists and was stopped, but it differs from the one in the backup`;
    const hint = `\`orch start ${spec.name}\` runs it as it is now. To get the one in the backup, run \`orch job rm ${spec.name}\` and restore again.`;
    return fault("conflict", message, hint, details);
  }
  const hint = "Use a backup that orch made.";
  const unknown = stopped.find((name) => !spec.services.some((service) => service.name === name));
  if (unknown === undefined) return null;
  const message = `Job "${spec.name}" has no service "${unknown}", which should be stopped`;
  return fault("invalid", message, hint, { ...details, service: unknown });
}

/**
 * Returns, for each service, the job version in which it last changed. Changes to the replica count
 * are ignored. So are changes to the labels, because the containers do not have them, and to the
 * retries of batch work, which must not repeat what is done. A service always counts as changed if
 * it is in `renewed`, if its unused seeds change, or if it depends on a changed service with
 * `restart: true`. With `ignoresSteps`, a changed step restarts nothing.
 */
export function serviceVersions(
  { cluster, volumes }: Tables,
  old: Job | undefined,
  spec: JobSpec,
  version: number,
  renewed: readonly string[],
  ignoresSteps = false,
): Job["serviceVersions"] {
  const before = new Map<string, ServiceSpec>();
  for (const service of old?.spec.services ?? []) {
    if (!renewed.includes(service.name)) before.set(service.name, service);
  }
  // A task that has not started may wait for a first content that is lost.
  const due = (service: ServiceSpec): readonly Seed[] =>
    dueSeeds({ job: spec.name, spec: service }, (key) => volumes.rows.get(key));
  const changed = new Set<string>();
  for (const service of spec.services) {
    const previous = before.get(service.name);
    const ignored = !predates(cluster.featureLevel, "batch-restart-policy") &&
      isBatch(service) && { restart: service.restart };
    const isSame = previous !== undefined && hasSameTasks(service, { ...previous, ...ignored });
    if (!isSame || !same(due(previous), due(service))) changed.add(service.name);
  }
  const restarted = withDependents(spec, changed, ignoresSteps);
  return Object.fromEntries(
    spec.services.map(({ name }) => [
      name,
      restarted.has(name) ? version : (old?.serviceVersions[name] ?? version),
    ]),
  );
}

export function versionMismatch(job: string, expected: number, actual: number): Fault {
  const message =
    actual === 0
      ? `Job "${job}" does not exist, but version ${expected} was expected`
      : expected === 0
        ? `Job "${job}" already exists, at version ${actual}`
        : `Job "${job}" has version ${actual}, not ${expected}`;
  const hint = "Read the job again, and decide whether you still want this change.";
  return fault("version-mismatch", message, hint, { job, expected, actual });
}

/** Finds the job, and makes sure that it has the service unless `service` is null. */
export function find(tables: Tables, name: string, service: string | null): Job | Fault {
  const job = tables.jobs.rows.get(name);
  if (job === undefined) return missingJob(name, tables.jobs.rows);
  const names = job.spec.services.map((candidate) => candidate.name);
  if (service === null || names.includes(service)) return job;
  const hint = didYouMean(service, names, `orch job status ${job.name}`);
  const message = `Job "${job.name}" has no service "${service}"`;
  return fault("not-found", message, hint, { job: job.name, service });
}

/**
 * Lets a stopped job or service run again, as it was. Services that have completed do not run
 * again.
 */
export function applyJobStart(
  tables: Tables,
  { job: name, service, stamp }: CommandOf<"job-start">,
  change: Change,
): Outcome {
  const job = find(tables, name, service);
  if ("code" in job) return refused(job);
  if (job.removing) return refused(beingRemoved(name));
  const stopped = service === null ? [] : job.stopped.filter((other) => other !== service);
  const how = service === null ? "" : `starts ${service} again`;
  return startJob(
    tables,
    job,
    stopped,
    how,
    change,
    tables.history.stampFrom(name, job.version, stamp),
  );
}

/**
 * Gives the job a new version in which only the services in `stopped` are stopped. The versions of
 * its services stay, so tasks that have completed stay as they are.
 */
export function startJob(
  tables: Tables,
  job: Job,
  stopped: readonly string[],
  how: string,
  change: Change,
  stamp: Stamp | undefined,
): Outcome {
  if (stopped.length === job.stopped.length) {
    return { kind: "done", changed: false, version: job.version };
  }
  const conflict =
    writerConflict(tables.data, job.spec, stopped) ??
    portConflict(tables, job.spec, stopped) ??
    routeConflict(tables, job.spec, stopped);
  if (conflict !== null) return refused(conflict);
  const version = job.version + 1;
  // A failed step that is started gets another try.
  const failedSteps = job.failedSteps?.filter(
    ({ step }) => job.stopped.includes(step) === stopped.includes(step),
  );
  const next = {
    ...retryingAll(job),
    ...(failedSteps && { failedSteps }),
    version,
    stopped,
    updatedAtMs: change.timeMs,
  };
  const message = `version ${version} ${how === "" ? "starts the job again" : how}`;
  tables.putJob({ ...next, modifiedIndex: change.index }, change, null, message, stamp);
  return { kind: "done", changed: true, version };
}

/**
 * Stops a job or one of its services. Its tasks are told to stop and are not replaced. If other
 * stopping services depend on a service, the scheduler stops its tasks later.
 */
export function applyJobStop(
  tables: Tables,
  command: CommandOf<"job-stop">,
  change: Change,
): Outcome {
  const { service } = command;
  const job = find(tables, command.job, service);
  if ("code" in job) return refused(job);
  const names = job.spec.services.map((candidate) => candidate.name);
  const stopped =
    service === null
      ? names
      : names.filter((name) => name === service || job.stopped.includes(name));
  if (stopped.length === job.stopped.length) {
    return { kind: "done", changed: false, version: job.version };
  }
  const times = { updatedAtMs: change.timeMs, modifiedIndex: change.index };
  const next: Job = { ...withoutSecondStarts(tables, job), stopped, ...times };
  const message = service === null ? "stopped" : `service ${service} was stopped`;
  tables.putJob(next, change, service, message);
  if (command.keepsContainers)
    markKept(tables, job, service === null ? names : [service], true, change);
  const reason = `${service === null ? "its job" : "its service"} was stopped`;
  const slots = tables.tasks.services(job.name);
  const hasEnded = (task: Task): boolean =>
    isUnknown(task, task.node === null ? undefined : tables.nodes.rows.get(task.node));
  const isOld = predates(tables.cluster.featureLevel, "indirect-stop-order");
  const later = new Set(names.filter((name) => mustOutlast(next, name, slots, hasEnded, isOld)));
  for (const task of tables.tasks.ofJob(job.name)) {
    if (later.has(task.service)) continue;
    if (service === null || task.service === service) stopTask(tables, task, reason, change);
  }
  return { kind: "done", changed: true, version: job.version };
}

/**
 * Stops one task. If its service should still run, the slot gets a new task, unless the restart
 * condition is `none`. To stop the service itself, use `job-stop`.
 */
export function applyTaskStop(
  tables: Tables,
  command: CommandOf<"task-stop">,
  change: Change,
): Outcome {
  const task = tables.tasks.all.get(command.task);
  if (task === undefined) return refused(noSuchTask(command.task));
  return stopTask(tables, task, "stopped by a user", change) ? CHANGED : UNCHANGED;
}

export function noSuchTask(task: string): Fault {
  return fault("not-found", `There is no task "${task}"`, "`orch ps --all` shows all tasks.", {
    task,
  });
}
