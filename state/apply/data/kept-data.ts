import { fault } from "../../../lib/errors.ts";
import { nameOfVolume, nodeOfVolume } from "../../indexes.ts";
import { hasStalled, inProgress } from "../../data/verdict.ts";
import type { CommandOf } from "../../command.ts";
import { partsOf } from "../../data/dataset.ts";
import { isUsersFolder, liveAround, nameOfKept, nodeOfKept } from "../../data/kept.ts";
import {
  abandonedSince,
  type DataOperation,
  IN_PLACE,
  isOpen,
  isRescue,
  isStandingBy,
  type KeptData,
  keptKey,
  keyOf,
  operationsOn,
  type VolumeId,
  type VolumeParts,
  WORK,
} from "../../data/records.ts";
import type { NodeId } from "../../ids.ts";
import type { NodeRecord } from "../../nodes/node-record.ts";
import { CHANGED, type Outcome, refused, UNCHANGED } from "../../outcome.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import type { VolumeRecord } from "../../tasks/volume.ts";
import { predates } from "../../replay-rules.ts";
import { placedIn, setsOfParts } from "../../data/mirror-sets.ts";

type Content = Pick<KeptData, "kind" | "generation" | "atMs"> & Partial<KeptData>;

/** Returns the row for data of a volume on a node, which may be the volume's removed owner. */
export function keptRow(
  tables: Tables,
  volume: VolumeParts,
  node: NodeId,
  content: Content,
): KeptData {
  // Only its owner has the file system of a set, so all other nodes use the usual places.
  const isInSet = tables.mirrorSets.rows.get(setsOfParts(volume)[0] ?? "")?.owner === node;
  const { name, slot, job, parts } = isInSet ? volume : placedIn(volume);
  const [member, record] = [tables.nodes.rows.get(node), tables.volumes.rows.get(keyOf(volume))];
  const { name: nodeName = "", engineId = null } = member ?? { ...record, name: record?.nodeName };
  return {
    name,
    slot,
    job,
    parts,
    node,
    nodeName,
    engineId,
    bytes: record?.bytes ?? null,
    ...content,
    // The node's usual place may have other data of the volume, which needs that generation.
    ...(isInSet &&
      content.generation === IN_PLACE && {
        kind: "aside",
        generation: abandonedSince(record?.anonymous?.sinceMs ?? content.atMs),
      }),
  };
}

/** Has the node delete the data. A folder that the user has made is only forgotten. */
export function drop(tables: Tables, row: KeptData, { index, timeMs }: Change): void {
  const isUsers = row.generation === IN_PLACE && isUsersFolder(row);
  // Another job may have its live data at the same path of a mirror set.
  const isLive = setsOfParts(row).length > 0 && liveAround(tables.data, row) !== undefined;
  if (!tables.nodes.rows.has(row.node) || isUsers || isLive) tables.keptData.remove(keptKey(row));
  else if (tables.keptData.rows.get(keptKey(row))?.dropped === undefined)
    tables.keptData.put({ ...row, dropped: { index, atMs: timeMs } });
}

/**
 * Has the node delete the volume's capture and incoming data, or a generation that is not known.
 */
export function dropWork(
  tables: Tables,
  volume: VolumeParts,
  node: NodeId,
  change: Change,
  generation: string = WORK,
): void {
  const row = keptRow(tables, volume, node, { kind: "work", generation, atMs: change.timeMs });
  if (!tables.keptData.rows.has(keptKey(row))) drop(tables, row, change);
  const record = tables.volumes.rows.get(keyOf(volume));
  if (generation !== WORK || record?.node !== node) return;
  const { hasCapture, ...rest } = record;
  // `putVolume` would forget the data that a change of owner is leaving on this node.
  if (hasCapture) tables.volumes.put(rest);
}

/** Called when a record goes or moves on, after which nothing would list its capture. */
export function dropCapture(tables: Tables, record: VolumeRecord, change: Change): void {
  for (const volume of record.hasCapture ? partsOf(tables.data, [record]) : [])
    dropWork(tables, volume, record.node, change);
}

export function applyDataPrune(
  tables: Tables,
  { kept }: CommandOf<"data-prune">,
  change: Change,
): Outcome {
  const wanted = kept.map(({ volume: name, slot, node, generation }) => ({
    name,
    slot,
    node,
    generation,
  }));
  // The recovery from a stalled install may need room on another node.
  const isApart = (each: DataOperation): boolean =>
    !predates(tables.cluster.featureLevel, "lasting-install") &&
    hasStalled(tables.data, each, change.timeMs) &&
    !wanted.some(({ node }) => each.targets.includes(node));
  // Only a recovery reads a snapshot.
  const isSnapshot = wanted.every((each) => tables.keptData.rows.get(keptKey(each))?.snapshot);
  const busy = operationsOn(tables.data, wanted).find(
    (each) =>
      isOpen(each) && !isApart(each) && !isStandingBy(each) && (!isSnapshot || isRescue(each)),
  );
  if (busy !== undefined) return refused(inProgress(busy));
  for (const row of tables.keptData.rows.inOrder(new Set(wanted.map(keptKey)))) {
    const live = isUsersFolder(row) ? undefined : liveAround(tables.data, row);
    if (live === undefined) continue;
    const message = `${row.name} on ${row.nodeName} has files in common with the volume ${live.name}`;
    const hint = "Move that volume to another node first, or prune other volumes by name.";
    return refused(fault("conflict", message, hint));
  }
  const before = tables.keptData.changes;
  for (const each of wanted) {
    const [row, record] = [
      tables.keptData.rows.get(keptKey(each)),
      tables.volumes.rows.get(keyOf(each)),
    ];
    if (record !== undefined) tables.jobChanges.add(record.job);
    if (row !== undefined) drop(tables, row, change);
    else if (record !== undefined && each.generation === WORK)
      for (const volume of partsOf(tables.data, [record]))
        dropWork(tables, volume, each.node, change);
  }
  return tables.keptData.changes === before ? UNCHANGED : CHANGED;
}

/** The row precedes the files, so that no crash leaves them on a disk unlisted. */
export function applyFilesAside(
  tables: Tables,
  { volume: name, slot, node, part, generation, bytes }: CommandOf<"files-aside">,
  { timeMs: atMs }: Change,
): Outcome {
  const record = tables.volumes.rows.get(keyOf({ name, slot }));
  if (record?.node !== node)
    return refused(fault("conflict", `${name} has moved meanwhile`, "Repeat the command."));
  const content = { kind: "aside", isFiles: true, generation, atMs, bytes } as const;
  tables.keptData.put(keptRow(tables, { ...record, parts: [part] }, node, content));
  return CHANGED;
}

/** Lists the anonymous volumes that a slot leaves on their node, so that they can be recovered. */
export function noteAbandoned(tables: Tables, record: VolumeRecord, endMs: number): void {
  const node = tables.nodes.rows.get(record.node);
  if (tables.cluster.featureLevel < 5 || !record.anonymous || !record.isUsed) return;
  const content = {
    kind: "aside",
    generation: abandonedSince(record.anonymous.sinceMs),
    atMs: node?.liveness === "down" ? Math.min(node.livenessAtMs, endMs) : endMs,
    ...(record.isPartial && { isPartial: record.isPartial }),
  } as const;
  // Only the engine's id can tell that the machine of a removed node has joined again.
  if (node === undefined && record.engineId === null) return;
  const known = { nodeName: node?.name ?? record.nodeName, engineId: record.engineId };
  for (const volume of partsOf(tables.data, [record]))
    tables.keptData.put(keptRow(tables, volume, record.node, { ...content, ...known }));
}

/** Called when a user gives up a record. Its data stays on the node. */
export function noteForgotten(tables: Tables, record: VolumeRecord, change: Change): void {
  dropCapture(tables, record, change);
  noteAbandoned(tables, record, change.timeMs);
  if (
    predates(tables.cluster.featureLevel, "forgotten-data") ||
    !record.isUsed ||
    record.anonymous ||
    (isUsersFolder(record) && record.mirrorSet === undefined)
  )
    return;
  // Another replica may share the data.
  if (
    tables.volumes.rows.where(nameOfVolume, record.name).some((each) => each.node === record.node)
  )
    return;
  const node = tables.nodes.rows.get(record.node);
  const atMs = node?.liveness === "down" ? node.livenessAtMs : change.timeMs;
  const { nodeName, engineId, bytes = null } = record;
  for (const volume of partsOf(tables.data, [record])) {
    tables.keptData.put(
      keptRow(tables, volume, record.node, {
        kind: record.isPartial ? "left" : "forgotten",
        ...(record.isPartial && { isPartial: true }),
        generation: IN_PLACE,
        atMs,
        nodeName,
        engineId,
        bytes,
      }),
    );
    if (record.pauseMs !== undefined) dropWork(tables, volume, record.node, change);
  }
}

/** Called when a record's data is first used. What was forgotten elsewhere is outdated now. */
export function outdateForgotten(tables: Tables, { name, slot }: VolumeId): void {
  for (const row of tables.keptData.rows.where(nameOfKept, name))
    if (row.kind === "forgotten" && row.slot === slot)
      tables.keptData.put({ ...row, kind: "left" });
}

/** Gives a removed node's data to the node that its machine is now. */
export function inheritKept(
  tables: Tables,
  removed: NodeId,
  { id, name, engineId }: NodeRecord,
): void {
  for (const row of tables.keptData.rows.where(nodeOfKept, removed)) {
    if (row.engineId !== engineId) continue;
    tables.keptData.remove(keptKey(row));
    const record = tables.volumes.rows.get(keyOf(row));
    if (record?.beforeMirror === removed) tables.volumes.put({ ...record, beforeMirror: id });
    const own = { ...row, node: id, nodeName: name };
    if (!tables.keptData.rows.has(keptKey(own)) && !liveAround(tables.data, own))
      tables.keptData.put(own);
  }
  // Data may have come to the machine since it has joined again.
  for (const record of tables.volumes.rows.where(nodeOfVolume, id))
    if (record.mirrorSet === undefined) tables.clearPlace(record, id);
}
