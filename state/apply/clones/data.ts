import { type Fault, fault } from "../../../lib/errors.ts";
import type { Clone } from "../../data/clones.ts";
import { partsOf } from "../../data/dataset.ts";
import {
  type DataOperation,
  IN_PLACE,
  indexOfOperation,
  isOpen,
  type KeptData,
  keptKey,
  keyOf,
  operationsOn,
  type VolumeId,
} from "../../data/records.ts";
import { jobOfVolume } from "../../indexes.ts";
import { findSnapshot } from "../../job-snapshots/restore-scope.ts";
import { snapshotsOf } from "../../job-snapshots/snapshots.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import { volumeKey, type VolumeRecord } from "../../tasks/volume.ts";
import { ignoreVolume } from "../data/found-volumes.ts";
import { drop, dropWork, keptRow } from "../data/kept-data.ts";
import { newOperation, queue, volumesOf } from "../data/requests.ts";
import { requestSnapshot } from "../data/snapshot-requests.ts";
import { endOperation } from "../data/steps.ts";
import { newRecord } from "../data/volumes.ts";
import { otherUsers } from "../../clones/overlaps.ts";
import { setsOfParts } from "../../data/mirror-sets.ts";

/* A clone gets its data by recoveries and restores that read the parts of its original. */

type Entry = Clone["data"][number];

const MOVED = fault("conflict", "The original's data has moved meanwhile", "Try again.");

/** Asks for a snapshot of the original's data. Its id is the index of the change. */
export function captureOriginal(tables: Tables, clone: Clone, change: Change): Fault | null {
  const job = tables.jobs.rows.get(clone.of);
  const copied = clone.data.filter(({ isInPlace }) => !isInPlace);
  const records = copied.flatMap(({ origin, slot, node }) => {
    const record = tables.volumes.rows.get(volumeKey(origin, slot));
    return record?.node === node ? record : [];
  });
  if (job === undefined || records.length < copied.length) return MOVED;
  if (job.version !== clone.version)
    return fault("conflict", `Job "${job.name}" has been changed meanwhile`, "Try again.");
  return requestSnapshot(tables, job, [...new Set(records)], change);
}

/** Creates the clone's records, which hold its tasks, and queues one operation for each node. */
export function fillClone(tables: Tables, clone: Clone, change: Change): Fault | null {
  const { source } = clone;
  const id = source.kind === "snapshot" ? source.id : clone.snapshot;
  const snapshot = id === undefined ? undefined : findSnapshot(tables.data, clone.of, id);
  if (snapshot !== undefined && "code" in snapshot) return snapshot;
  for (const [node, entries] of Map.groupBy(clone.data, (each) => each.node)) {
    const records = entries.flatMap((entry) => putRecord(tables, clone, entry, change));
    const [first] = records;
    if (first === undefined) continue;
    const { name: volume, slot } = first;
    const row = snapshot?.rows.find((each) => each.node === node);
    const dataAtMs = row?.atMs ?? clone.dataAtMs ?? 0;
    const dateMs = dataAtMs + tables.cluster.dateOffsetMs;
    const generation = row?.generation ?? "none";
    const request =
      source.kind === "backup"
        ? ({ kind: "restore", others: [], target: source.target, snapshot: "", dateMs } as const)
        : ({ kind: "recover", generation, despiteOwner: true } as const);
    const scope = {
      source: node,
      volumes: volumesOf(tables.data, records, true),
      dataAtMs,
      generation,
      origins: entries.flatMap((entry) => originsOf(tables, clone, entry, snapshot?.rows ?? [])),
      ...(ownsSnapshot(tables, clone) && ({ takesOrigins: true } as const)),
    };
    const asked = { request: { ...request, volume, slot, node }, isScheduled: false };
    queue(tables, newOperation(tables, asked, scope, change), change);
  }
  return null;
}

/** Returns the record unless it has its data already. */
function putRecord(
  tables: Tables,
  clone: Clone,
  { name, slot, node, origin, anonymous, isInPlace }: Entry,
  change: Change,
): readonly VolumeRecord[] {
  const member = tables.nodes.rows.get(node);
  if (member === undefined) return [];
  const { mirrorSet } = (isInPlace && tables.volumes.rows.get(volumeKey(origin, slot))) || {};
  const record = {
    ...newRecord({ name, slot, job: clone.name }, member, change),
    ...(mirrorSet !== undefined && { mirrorSet }),
    isUsed: true,
    ...(!isInPlace && ({ isPartial: true } as const)),
    ...(anonymous && { anonymous: { ...anonymous, sinceMs: change.timeMs, isTied: true } }),
  };
  tables.putVolume(record, change, null);
  return isInPlace ? [] : [record];
}

/** The original may no longer have the record, so its parts are derived from the clone's. */
function originsOf(
  { data: state }: Tables,
  { of }: Clone,
  { name, slot, origin, backup, isInPlace }: Entry,
  rows: readonly KeptData[],
): NonNullable<DataOperation["origins"]> {
  const own = state.volumes.get(volumeKey(name, slot));
  if (own === undefined || isInPlace) return [];
  const [mirrorSet] = rows.filter((row) => row.name === origin).flatMap(setsOfParts);
  const [parts = [], theirs = []] = [own, { ...own, name: origin, job: of, mirrorSet }].map(
    (record) => partsOf(state, [record])[0]?.parts,
  );
  return parts.flatMap(({ id }, at) => {
    const part = theirs[at];
    return part === undefined ? [] : { id, part, ...(backup !== undefined && { backup }) };
  });
}

function snapshotWork(tables: Tables, { snapshot }: Clone): readonly DataOperation[] {
  return snapshot === undefined
    ? []
    : tables.dataOperations.rows.where(indexOfOperation, String(snapshot));
}

/** An update of the original may share the snapshot, and then needs it for its way back. */
function ownsSnapshot(tables: Tables, clone: Clone): boolean {
  const work = snapshotWork(tables, clone);
  return (
    work.length > 0 &&
    work.every(({ request }) => request.kind === "snapshot" && request.awaiting.length === 0)
  );
}

/** Cancels the clone's data operations, and deletes its temporary snapshot of the original. */
export function endFilling(tables: Tables, clone: Clone, change: Change): void {
  const records = tables.volumes.rows.where(jobOfVolume, clone.name);
  const work = operationsOn(tables.data, records);
  const isOwn = ownsSnapshot(tables, clone) || work.some(({ takesOrigins }) => takesOrigins);
  for (const { id } of [...work, ...(isOwn ? snapshotWork(tables, clone) : [])]) {
    const operation = tables.dataOperations.rows.get(id);
    if (operation && isOpen(operation)) endOperation(tables, operation, "cancelled", change);
  }
  const own = snapshotsOf(tables.data, clone.of).find(({ id }) => id === clone.snapshot);
  for (const row of isOwn ? (own?.rows ?? []) : []) drop(tables, row, change);
  for (const { volumes, source, generation, takesOrigins } of clone.phase === "data" ? work : [])
    for (const volume of volumes)
      if (takesOrigins && source !== null) dropWork(tables, volume, source, change, generation);
  // An install sets nothing aside for a folder inside another one.
  for (const row of keptOfClone(tables, clone))
    if (row.kind === "aside" && row.parts.length === 0) tables.keptData.remove(keptKey(row));
}

function keptOfClone({ keptData }: Tables, { name }: Clone): readonly KeptData[] {
  return [...keptData.rows.values()].filter(({ job }) => job === name);
}

/** Has the nodes delete all data of the clone. Call this while its job still names the parts. */
export function deleteData(tables: Tables, clone: Clone, change: Change): void {
  const state = tables.data;
  const isFree = ({ name }: VolumeId): boolean => otherUsers(state, clone.name, name).length === 0;
  const records = state.volumes.where(jobOfVolume, clone.name).filter(isFree);
  const rows = Map.groupBy(records, ({ node }) => node)
    .entries()
    .flatMap(([node, own]) => partsOf(state, own).map((volume) => [node, volume] as const))
    .toArray();
  for (const [node, volume] of rows) {
    const record = state.volumes.get(keyOf(volume));
    dropWork(tables, volume, node, change);
    if (record !== undefined) tables.removeVolume(record, change, null);
    const content = { kind: "left", generation: IN_PLACE, atMs: change.timeMs } as const;
    if (volume.parts.length > 0) tables.keptData.put(keptRow(tables, volume, node, content));
    if (volume.parts[0]?.kind === "volume") ignoreVolume(tables, node, volume.name, change);
  }
  // What an install has set aside was there before the clone.
  for (const row of keptOfClone(tables, clone))
    if (isFree(row) && !isFromBefore(clone, row)) drop(tables, row, change);
}

function isFromBefore({ createdAtMs }: Clone, { kind, atMs, snapshot }: KeptData): boolean {
  return kind === "aside" && snapshot === undefined && atMs < createdAtMs;
}
