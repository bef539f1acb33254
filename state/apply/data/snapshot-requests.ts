import { fault } from "../../../lib/errors.ts";
import type { CommandOf } from "../../command.ts";
import { snapshotSetting, usesOf } from "../../data/protection.ts";
import { provenanceOf } from "../../data/provenance.ts";
import {
  type DataOperation,
  type DataRequest,
  isOpen,
  operationsOn,
  snapshotOperations,
} from "../../data/records.ts";
import { coveredRecords, MAX_SNAPSHOTS, snapshotsOf } from "../../job-snapshots/snapshots.ts";
import { inProgress, obstacleOf } from "../../data/verdict.ts";
import { type Job, serviceVersion } from "../../jobs/job.ts";
import { missingJob } from "../../jobs/missing-job.ts";
import { isStep } from "../../jobs/steps.ts";
import { type Outcome, refused } from "../../outcome.ts";
import { imageKeyOf } from "../../services/image.ts";
import type { ServiceSpec } from "../../spec.ts";
import type { Change, Tables } from "../../tables/tables.ts";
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
      "It has what backups cover, except the data of replicated services. An absolute path needs `x-orch: {backup: true}`.";
    return refused(
      fault("not-found", `Job "${name}" has no data for a snapshot`, hint, { job: name }),
    );
  }
  if (snapshotsOf(state, name).filter(({ isAutomatic }) => !isAutomatic).length >= MAX_SNAPSHOTS) {
    const hint = `Delete one with \`orch snapshot rm ${name} ID\`.`;
    return refused(fault("too-large", `A job keeps at most ${MAX_SNAPSHOTS} snapshots`, hint));
  }
  const open = snapshotOperations(state, name).find(isOpen);
  if (open !== undefined) return refused(inProgress(open));
  // The data may have met the new version, or not yet.
  if (job.rollouts?.some((each) => each.state === "running")) {
    const hint = "Try again when the update has ended.";
    return refused(fault("conflict", `Job "${name}" is being updated`, hint, { job: name }));
  }
  const terms = { awaiting: [], isDue: true, isRequired: false };
  for (const operation of drafts(tables, job, records, terms, change)) {
    const refusal = refusalOf(state, operation) ?? obstacleOf(state, operation);
    if (refusal !== null) return refused(refusal);
  }
  queueAll(tables, job, records, terms, change);
  return { kind: "done", changed: true, version: change.index };
}

/** Called after a user has given `old` a new version. Its risky tasks then wait for a snapshot. */
export function beginSnapshot(tables: Tables, old: Job, job: Job, change: Change): void {
  const state = tables.data;
  const changed = job.spec.services.filter(({ name }) => serviceVersion(job, name) > old.version);
  const suspects = changed.filter(
    (each) => isStep(job.spec, each.name) || hasOtherImage(old, each),
  );
  const records = suspects.length === 0 ? [] : coveredRecords(state, job);
  const writers = records
    .flatMap((record) => usesOf(state, record))
    .filter(({ mount }) => !(mount && "readOnly" in mount && mount.readOnly));
  const awaiting = suspects
    .filter(
      (each) => isStep(job.spec, each.name) || writers.some(({ service }) => service === each),
    )
    .map(({ name }) => name);
  if (records.length === 0 || awaiting.length === 0) return;
  const isRequired = records.some((record) => snapshotSetting(state, record) === "required");
  // No task has passed an open snapshot, so it serves this version too.
  const open = openSnapshots(tables, job.name);
  for (const [operation, request] of open) {
    const all = [...new Set([...request.awaiting, ...awaiting])];
    tables.dataOperations.put({ ...operation, request: { ...request, awaiting: all, isRequired } });
  }
  const isDue = awaiting.every((name) => job.stopped.includes(name));
  if (open.length === 0) queueAll(tables, old, records, { awaiting, isDue, isRequired }, change);
}

function hasOtherImage(old: Job, service: ServiceSpec): boolean {
  const before = old.spec.services.find(({ name }) => name === service.name);
  // A new or renamed service may take over data.
  if (before === undefined) return service.image !== null;
  const [a, b] = [imageKeyOf(before), imageKeyOf(service)];
  return a === null || b === null ? before.image !== service.image : a !== b;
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

/** A copy may take hours, and its schedule begins it again. */
function endScheduledCopies(tables: Tables, { volumes }: DataOperation, change: Change): void {
  for (const other of operationsOn(tables.data, volumes))
    if (isOpen(other) && other.isScheduled && other.request.kind === "copy")
      endOperation(tables, other, "cancelled", change);
}

type Terms = Omit<Request, "kind" | "snapshot">;

/** Each gets its id when it is read, so read the next one only after this one is queued. */
function* drafts(
  tables: Tables,
  job: Job,
  records: readonly VolumeRecord[],
  terms: Terms,
  change: Change,
): Iterable<DataOperation> {
  const snapshot = { id: change.index, job: job.name, version: job.version };
  const request = { kind: "snapshot", snapshot, ...terms } as const;
  for (const [source, own] of Map.groupBy(records, ({ node }) => node)) {
    const volumes = volumesOf(tables.data, own, true);
    const provenance = provenanceOf(tables.data, own, source, change.timeMs, job);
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
