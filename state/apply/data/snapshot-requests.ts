import { present } from "../../../lib/assert.ts";
import { type Fault, fault } from "../../../lib/errors.ts";
import type { CommandOf } from "../../command.ts";
import { recordsOf } from "../../data/orders.ts";
import { isRequiredByFile, usesOf } from "../../data/protection.ts";
import { provenanceOf } from "../../data/provenance.ts";
import {
  type DataOperation,
  type DataRequest,
  isOpen,
  keyOf,
  operationsOn,
  siblingsOf,
  snapshotOperations,
  takesTurn,
  type VolumeParts,
} from "../../data/records.ts";
import {
  coveredRecords,
  endangeredRecords,
  isWriter,
  MAX_SNAPSHOTS,
  snapshotsOf,
} from "../../job-snapshots/snapshots.ts";
import { inProgress, obstacleOf } from "../../data/verdict.ts";
import { type Job, serviceVersion } from "../../jobs/job.ts";
import { differing } from "../../jobs/job-history.ts";
import { missingJob } from "../../jobs/missing-job.ts";
import { openRollout } from "../../jobs/rollout.ts";
import { isStep } from "../../jobs/steps.ts";
import { completedSteps } from "./completed-steps.ts";
import { type Outcome, refused } from "../../outcome.ts";
import { haveSameImage, imageKeyOf } from "../../services/image.ts";
import { digestOfTasks } from "../../services/service-change.ts";
import type { JobSpec, ServiceSpec } from "../../spec.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import { isLive, type Task } from "../../tasks/task.ts";
import type { VolumeRecord } from "../../tasks/volume.ts";
import { newOperation, queue, refusalOf, volumesOf } from "./requests.ts";
import { endOperation } from "./steps.ts";

/* Asks for snapshots. Each node with data of the job gets one operation. See decision 0132. */

type Request = Extract<DataRequest, { kind: "snapshot" }>;

export function applySnapshotCreate(
  tables: Tables,
  { job: name }: CommandOf<"snapshot-create">,
  change: Change,
): Outcome {
  const [state, job] = [tables.data, tables.jobs.rows.get(name)];
  if (job === undefined) return refused(missingJob(name, tables.jobs.rows));
  const records = coveredRecords(state, job);
  if (records.length === 0) {
    const hint =
      "It has what backups cover, except the data of replicated services. `orch status` names an absolute path that needs your choice.";
    return refused(
      fault("not-found", `Job "${name}" has no data for a snapshot`, hint, {
        job: name,
        snapshot: null,
      }),
    );
  }
  if (snapshotsOf(state, name).filter(({ isAutomatic }) => !isAutomatic).length >= MAX_SNAPSHOTS) {
    const hint = `Delete one with \`orch snapshot rm ${name} ID\`.`;
    return refused(fault("too-large", `A job keeps at most ${MAX_SNAPSHOTS} snapshots`, hint));
  }
  const refusal = requestSnapshot(tables, job, records, change);
  if (refusal !== null) return refused(refusal);
  return { kind: "done", changed: true, version: change.index };
}

/** Queues a snapshot of these records, or returns why none can be taken now. */
export function requestSnapshot(
  tables: Tables,
  job: Job,
  records: readonly VolumeRecord[],
  change: Change,
): Fault | null {
  const [state, { name }] = [tables.data, job];
  const open = snapshotOperations(state, name).find(isOpen);
  if (open !== undefined) return inProgress(open);
  // The data may have met the new version, or not yet.
  if (job.rollouts?.some((each) => each.state === "running")) {
    const hint = "Try again when the update has ended.";
    return fault("conflict", `Job "${name}" is being updated`, hint, { job: name });
  }
  const terms = { awaiting: [], isDue: true, isRequired: false };
  for (const operation of drafts(tables, job, records, terms, change)) {
    const refusal = refusalOf(state, operation) ?? obstacleOf(state, operation);
    if (refusal !== null) return refusal;
  }
  queueAll(tables, job, records, terms, change);
  return null;
}

interface Release {
  /** Undefined for a new job, which may take over the data of a removed one. */
  readonly old: Job | undefined;
  readonly job: Job;
  readonly isRollback: boolean;
  /** Whether it needs its snapshot although the file does not say `required`. */
  readonly isStrict: boolean;
}

/** Called after a user has given a job a new version. Its risky tasks then wait for a snapshot. */
export function beginSnapshot(tables: Tables, release: Release, change: Change): void {
  const [state, { job, isRollback }] = [tables.data, release];
  const records = endangeredRecords(state, job);
  const last = records.find(({ lastJob }) => lastJob)?.lastJob;
  const old = last?.isSnapshotOwed ? undefined : release.old;
  if (last?.isSnapshotOwed) clearSnapshotOwed(tables, records);
  if (records.length === 0 || (old ?? last) === undefined) return;
  const writers = records.flatMap((record) => usesOf(state, record)).filter(isWriter);
  const isRisky = (each: ServiceSpec): boolean => {
    const isMigration = isStep(job.spec, each.name);
    if (!isMigration && !writers.some(({ service }) => service === each)) return false;
    if (old === undefined) {
      const identity = identityOf(job.spec, each);
      return identity !== null && !last?.images.includes(identity);
    }
    if (!isMigration && !isRollback && heldBackTask(tables, old, each)) return true;
    return (
      serviceVersion(job, each.name) > old.version && (isMigration || hasOtherImage(old, each))
    );
  };
  const awaiting = job.spec.services.filter(isRisky).map(({ name }) => name);
  if (awaiting.length === 0) return;
  // Nothing may keep a user from leaving a bad release.
  const isRequired = !isRollback && (release.isStrict || isRequiredByFile(state, records));
  const terms = { isRequired, awaiting, ...(isRollback && ({ isUrgent: true } as const)) };
  if (openSnapshots(tables, job.name).length > 0)
    return share(tables, release, records, terms, change);
  const isDue = awaiting.every((name) => job.stopped.includes(name));
  const version = old
    ? versionOfData(
        tables,
        old,
        writers.map(({ service }) => service.name),
      )
    : last?.version;
  const before = { ...(old ?? job), version: version ?? 0 };
  const asked = { ...terms, isDue, ...(old ? {} : { hasWorked: last?.hasWorked }) };
  queueAll(tables, before, records, asked, change);
}

/** No task has passed an open snapshot, so it serves a further version too. */
function share(
  tables: Tables,
  release: Release,
  records: readonly VolumeRecord[],
  asked: Omit<Terms, "isDue" | "hasWorked">,
  change: Change,
): void {
  const { old, job, isRollback } = release;
  const open = openSnapshots(tables, job.name);
  const [, request] = present(open[0], "a snapshot is open");
  const { version } = request.snapshot;
  // A rollback requires no snapshot, so it must not choose a version that never got its own.
  if (request.isRequired) tables.history.mark(job.name, version + 1, job.version - 1, true);
  const awaiting = [...new Set([...request.awaiting, ...asked.awaiting])];
  const staysRequired = isRollback && request.isRequired && leavesWaiting(tables, release, request);
  const terms = staysRequired ? { isRequired: true, awaiting } : { ...asked, awaiting };
  const covered = new Set(open.flatMap(([{ volumes }]) => volumes.map(keyOf)));
  if (isRollback || records.every((record) => covered.has(keyOf(record)))) {
    for (const [operation, own] of open) {
      // One that a user has asked for has had no time limit so far.
      const isFirst = own.awaiting.length === 0 && operation.phase !== "capture";
      const dataAtMs = isFirst ? change.timeMs : operation.dataAtMs;
      tables.dataOperations.put({ ...operation, request: { ...own, ...terms }, dataAtMs });
    }
    return;
  }
  // The data of a node is from one moment, so a snapshot of more data begins anew.
  for (const { id } of open.map(([operation]) => operation)) {
    const operation = tables.dataOperations.rows.get(id);
    if (operation && isOpen(operation)) endOperation(tables, operation, "cancelled", change);
  }
  const hasWorked = open.every(([{ provenance }]) => provenance?.hasWorked);
  const isDue = awaiting.every((name) => job.stopped.includes(name));
  queueAll(tables, { ...(old ?? job), version }, records, { ...terms, isDue, hasWorked }, change);
}

/** Begins a failed snapshot anew, without the data that a node has refused to capture. */
export function saveTheRest(
  tables: Tables,
  failed: DataOperation,
  request: Request,
  change: Change,
): void {
  const rests = [failed, ...siblingsOf(tables.data, failed)].map((each) => {
    const volumes = each.volumes.filter((volume) => !isRefused(each, volume));
    const rest = recordsOf(tables.data, { ...each, volumes });
    return { ...each, rest, isSmaller: volumes.length < each.volumes.length };
  });
  // Each try has less data than the one before, so the tries end.
  if (!rests.some(({ isSmaller }) => isSmaller)) return;
  const snapshot = { ...request.snapshot, id: change.index };
  const asked = { request: { ...request, snapshot }, isScheduled: failed.isScheduled };
  for (const { source, provenance, rest } of rests.filter((each) => each.rest.length > 0)) {
    const volumes = volumesOf(tables.data, rest, true);
    const scope = { source, volumes, ...(provenance && { provenance }) };
    queue(tables, newOperation(tables, asked, scope, change), change);
  }
}

/** A refusal that names no part holds for all data of its node. */
function isRefused({ results: [result] }: DataOperation, { parts }: VolumeParts): boolean {
  if (result?.failure?.code !== "invalid") return false;
  const { refusedPart } = result.failure.details;
  return refusedPart === undefined || parts.some(({ id }) => id === refusedPart);
}

/** Whether a rollback leaves a service at the new version that waits for the snapshot. */
function leavesWaiting(
  tables: Tables,
  { old, job }: Release,
  { snapshot, awaiting }: Request,
): boolean {
  const { services } = job.spec;
  const saved = tables.history.of(job.name).find(({ version }) => version === snapshot.version);
  const returned = differing(services, old?.spec.services ?? []);
  return differing(services, saved?.services ?? []).some(
    (name) => awaiting.includes(name) && !returned.includes(name),
  );
}

/** Lets the job's version go on without a snapshot, also if an earlier one waits for it. */
export function skipSnapshot(tables: Tables, job: Job, change: Change): void {
  clearSnapshotOwed(tables, coveredRecords(tables.data, job));
  for (const [{ id }, { awaiting }] of openSnapshots(tables, job.name)) {
    const operation = tables.dataOperations.rows.get(id);
    if (operation && isOpen(operation) && awaiting.length > 0)
      endOperation(tables, operation, "cancelled", change);
  }
}

function clearSnapshotOwed(tables: Tables, records: readonly VolumeRecord[]): void {
  for (const record of records) {
    if (record.lastJob === undefined) continue;
    const { isSnapshotOwed: _before, ...lastJob } = record.lastJob;
    tables.volumes.put({ ...record, lastJob });
  }
}

/** Equal for two services if one needs no snapshot after the other. Any change of a step counts. */
function identityOf(spec: JobSpec, service: ServiceSpec): string | null {
  if (isStep(spec, service.name)) return digestOfTasks(service);
  return imageKeyOf(service) ?? service.image;
}

/** Returns the identities of the job's services, except those that still wait for a snapshot. */
export function identitiesOf(
  spec: JobSpec,
  waits: (service: ServiceSpec) => boolean,
): readonly string[] {
  const of = (services: readonly ServiceSpec[]) =>
    new Set(services.flatMap((each) => identityOf(spec, each) ?? []));
  const waiting = of(spec.services.filter(waits));
  return [...of(spec.services)].filter((each) => !waiting.has(each));
}

function hasOtherImage(old: Job, service: ServiceSpec): boolean {
  const before = old.spec.services.find(({ name }) => name === service.name);
  // A new or renamed service may take over data.
  if (before === undefined) return service.image !== null;
  return !haveSameImage(before, service);
}

/** Returns the tasks of a service that were allowed to start, the oldest first. */
function releasedTasks(tables: Tables, job: Job, service: string): readonly Task[] {
  return tables.tasks
    .ofSlot(job.name, service, 1)
    .filter(({ released, isCheck }) => released !== null && !isCheck);
}

/** Returns the service's last task if an open update has not given it its image yet. */
export function heldBackTask(tables: Tables, job: Job, service: ServiceSpec): Task | undefined {
  if (openRollout(job, service.name)?.kind !== "update") return undefined;
  const tasks = releasedTasks(tables, job, service.name);
  const latest = tasks.filter((task) => isLive(task) || task === tasks.at(-1));
  return latest.some(({ spec }) => haveSameImage(spec, service)) ? undefined : latest.at(-1);
}

/** Returns the job's version, or an earlier one if no writer or step has got beyond that. */
function versionOfData(tables: Tables, job: Job, writers: readonly string[]): number {
  const users = job.spec.services.filter(
    ({ name }) => writers.includes(name) || isStep(job.spec, name),
  );
  const held = users.flatMap((each) => heldBackTask(tables, job, each) ?? []);
  if (held.length === 0) return job.version;
  const found = tables.history
    .of(job.name)
    .findLast(
      ({ version, services }) =>
        version < job.version &&
        held.every(({ spec }) =>
          services.some((each) => each.name === spec.name && haveSameImage(each, spec)),
        ),
    );
  const tasks = users.flatMap(({ name }) => releasedTasks(tables, job, name));
  return found && tasks.every(({ version }) => version <= found.version)
    ? found.version
    : job.version;
}

function openSnapshots(
  tables: Tables,
  job: string,
): readonly (readonly [DataOperation, Request])[] {
  return snapshotOperations(tables.data, job).flatMap((each) =>
    isOpen(each) && each.request.kind === "snapshot" ? [[each, each.request] as const] : [],
  );
}

/** Lets the job's snapshot be captured, because a task waits for it or its deployment has ended. */
export function makeDue(tables: Tables, job: string, change: Change): boolean {
  const waiting = openSnapshots(tables, job).filter(([, { isDue }]) => !isDue);
  for (const [operation, request] of waiting) {
    const isPrepared = operation.results.length > 0;
    const dataAtMs = isPrepared ? change.timeMs : operation.dataAtMs;
    tables.dataOperations.put({ ...operation, request: { ...request, isDue: true }, dataAtMs });
    endScheduledCopies(tables, operation, change);
    tables.jobChanges.add(job);
  }
  return waiting.length > 0;
}

/** A copy or a first capture may take hours, and its schedule begins it again. */
function endScheduledCopies(tables: Tables, { volumes }: DataOperation, change: Change): void {
  for (const other of operationsOn(tables.data, volumes))
    if (takesTurn(other) && other.isScheduled && ["copy", "backup"].includes(other.request.kind))
      endOperation(tables, other, "cancelled", change);
}

/** `hasWorked` is set if the services that have written the data are gone. */
type Terms = Omit<Request, "kind" | "snapshot"> & { readonly hasWorked?: boolean | undefined };

/** Each gets its id when it is read, so read the next one only after this one is queued. */
function* drafts(
  tables: Tables,
  job: Job,
  records: readonly VolumeRecord[],
  { hasWorked, ...terms }: Terms,
  change: Change,
): Iterable<DataOperation> {
  const steps = completedSteps(tables, job);
  const done = steps.length > 0 && { completedSteps: steps };
  const snapshot = { id: change.index, job: job.name, version: job.version, ...done };
  const request = { kind: "snapshot", snapshot, ...terms } as const;
  for (const [source, own] of Map.groupBy(records, ({ node }) => node)) {
    const volumes = volumesOf(tables.data, own, true);
    const found = provenanceOf(tables.data, own, source, change.timeMs, job);
    const provenance = { ...found, hasWorked: hasWorked ?? found.hasWorked };
    const asked = { request, isScheduled: terms.awaiting.length > 0 };
    yield newOperation(tables, asked, { source, volumes, provenance }, change);
  }
}

function queueAll(...[tables, job, records, terms, change]: Parameters<typeof drafts>): void {
  for (const operation of drafts(tables, job, records, terms, change)) {
    endScheduledCopies(tables, operation, change);
    queue(tables, operation, change);
  }
}
