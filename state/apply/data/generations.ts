import { sum } from "../../../lib/collections.ts";
import type { Fault } from "../../../lib/errors.ts";
import { copiesOf, keptOf, nameOfKept } from "../../data/kept.ts";
import { awaited, recordsOf } from "../../data/orders.ts";
import { protectionOf } from "../../data/protection.ts";
import { gradeOf } from "../../data/provenance.ts";
import {
  type DataOperation,
  type DataRequest,
  isOpen,
  type KeptData,
  keyOf,
  operationsOn,
  siblingsOf,
  type VolumeParts,
} from "../../data/records.ts";
import { awayFault, isReady } from "../../data/verdict.ts";
import type { NodeId } from "../../ids.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import type { VolumeRecord } from "../../tasks/volume.ts";
import { drop, keptRow } from "./kept-data.ts";

/* Records the generations of copies and snapshots, and drops those that they replace. */

/** An older copy is dropped in the log entry that records its replacement, and never before. */
export function recordCopies(
  tables: Tables,
  operation: DataOperation,
  volumes: readonly (readonly [VolumeParts, VolumeRecord])[],
  change: Change,
): Fault | null {
  const { generation, dataAtMs: atMs, results, source, provenance } = operation;
  const holders = results.flatMap(({ node, failure }) =>
    failure || !tables.nodes.rows.has(node) ? [] : node,
  );
  const wanted = Math.max(1, protectionOf(tables.data, recordsOf(tables.data, operation)).copies);
  for (const [volume, record] of holders.length === 0 ? [] : volumes) {
    // Data that has not changed is as good as it was.
    const twin = keptOf(tables.data, record).find(
      (row) => row.generation === generation && gradeOf(row.provenance) > gradeOf(provenance),
    );
    const better = twin && (twin.provenance ?? { hasWorked: true });
    const own = provenance && { provenance: { ...provenance, ...better } };
    const isBetter = (row: KeptData): boolean => gradeOf(row.provenance) > gradeOf(own?.provenance);
    for (const node of holders)
      tables.keptData.put(
        keptRow(tables, volume, node, { kind: "copy", generation, atMs, ...own }),
      );
    const nodes = new Set<NodeId>(holders);
    for (const copy of copiesOf(tables.data, record)) {
      if (copy.generation === generation && holders.includes(copy.node)) continue;
      if (!nodes.has(copy.node) && nodes.size < wanted && copy.node !== source)
        nodes.add(copy.node);
      else if (isBetter(copy)) tables.keptData.put({ ...copy, kind: "aside", isLastGood: true });
      else if (!isUploaded(tables, copy)) drop(tables, copy, change);
    }
    for (const row of own ? keptOf(tables.data, record) : [])
      if (row.isLastGood && !isBetter(row) && row.atMs >= record.createdAtMs)
        drop(tables, row, change);
  }
  const [silent] = awaited(operation);
  const away = source !== null && !isReady(tables.data, source) ? source : silent;
  return (
    results.find(({ failure }) => failure)?.failure ??
    (silent && away ? awayFault(tables.data, away) : null)
  );
}

/** A full member uploads a worker's data from a generation, which may also be its copy. */
function isUploaded(tables: Tables, row: KeptData): boolean {
  return operationsOn(tables.data, [row]).some(
    (each) =>
      isOpen(each) &&
      each.phase === "upload" &&
      each.generation === row.generation &&
      each.targets.includes(row.node),
  );
}

export function recordSnapshot(
  tables: Tables,
  operation: DataOperation,
  request: Extract<DataRequest, { kind: "snapshot" }>,
  change: Change,
): null {
  const { id, source, dataAtMs: atMs, provenance, isScheduled: isAutomatic } = operation;
  const all = [operation, ...siblingsOf(tables.data, operation)];
  const volumes = sum(all.map((each) => each.volumes.length));
  const snapshot = { ...request.snapshot, isAutomatic, volumes };
  for (const volume of operation.volumes) {
    const content = {
      kind: "aside",
      generation: id,
      atMs,
      snapshot,
      ...(provenance && { provenance }),
    } as const;
    if (source !== null) tables.keptData.put(keptRow(tables, volume, source, content));
    const record = tables.volumes.rows.get(keyOf(volume));
    if (record === undefined || operation.isSpare) continue;
    // The capture has become the snapshot.
    const { hasCapture: _hasCapture, ...rest } = record;
    tables.putVolume(rest, change, null);
  }
  return null;
}

/** Called when a restore has had no room for a copy, so that its snapshot is the live data now. */
export function dropConsumed(tables: Tables, operation: DataOperation, change: Change): void {
  const names = operation.volumes.flatMap(({ name, isCovered }) => (isCovered ? name : []));
  for (const row of tables.keptData.rows.where(nameOfKept, ...names))
    if (row.snapshot && row.generation === operation.generation) drop(tables, row, change);
}

/** Called when a user deletes a volume. Data that may have other writes stays. */
export function dropCopies(tables: Tables, record: VolumeRecord, change: Change): void {
  const copies = copiesOf(tables.data, record);
  for (const row of tables.keptData.rows.where(nameOfKept, record.name)) {
    const isOwn = row.slot === record.slot && row.atMs >= record.createdAtMs;
    if (copies.includes(row) || (isOwn && (row.isLastGood || row.snapshot?.isAutomatic)))
      drop(tables, row, change);
  }
}
