import { datasetOf } from "../../data/dataset.ts";
import { copiesOf, keptOf } from "../../data/kept.ts";
import { pathOf } from "../../data/protection.ts";
import type { DataResult, VolumeParts } from "../../data/records.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import type { Task } from "../../tasks/task.ts";
import { recordsOfTask, type VolumeRecord } from "../../tasks/volume.ts";
import { drop } from "./kept-data.ts";

/* Notices data that has vanished from a node which is up, or that somebody has made anew. */

/** Called when a worker has reported. No node lists its folders and anonymous volumes. */
export function followMissing(tables: Tables, before: Task, task: Task): void {
  if (tables.volumes.rows.size === 0 || task.desired === "stopped") return;
  const isRefused = task.code === "path-missing" || task.code === "anonymous-missing";
  const hasStarted = task.startedAtMs !== null && task.startedAtMs !== before.startedAtMs;
  if (!isRefused && !hasStarted) return;
  for (const record of recordsOfTask((key) => tables.volumes.rows.get(key), task))
    if (record.node === task.node && (!isRefused || isMeant(task, record)))
      setMissing(tables, record, isRefused);
}

/** A task may mount several paths, and the engine names the one that it lacks. */
function isMeant({ code, message }: Task, record: VolumeRecord): boolean {
  if (code === "anonymous-missing") return record.anonymous !== undefined;
  const path = pathOf(record);
  if (path === null || typeof message !== "string") return false;
  const [, ...rests] = message.split(` ${path}`);
  return rests.some((rest) => /^\/?[.,:;]?(?:\s|$)/.test(rest));
}

export function setMissing(tables: Tables, record: VolumeRecord, isMissing: boolean): void {
  const { isMissing: wasMissing = false, ...rest } = record;
  if (wasMissing === isMissing || !record.isUsed) return;
  tables.volumes.put(isMissing ? { ...rest, isMissing } : rest);
  tables.jobChanges.add(record.job);
}

/** Called after a capture. Returns the record with its folders, unless a lineage follows them. */
export function followFolders(
  tables: Tables,
  { isMissing: _isMissing, ...record }: VolumeRecord,
  { parts }: VolumeParts,
  { folders = {}, sights }: DataResult,
  change: Change,
): VolumeRecord {
  if (sights !== undefined) return record;
  const own = Object.entries(folders).filter(([id]) => parts.some((part) => part.id === id));
  if (own.some(([id, folder]) => (record.folders?.[id] ?? folder) !== folder))
    setCopiesAside(tables, record, change);
  return own.length === 0 ? record : { ...record, folders: Object.fromEntries(own) };
}

/** A recovery needs the whole dataset. Of many times, only the first and the last stay. */
export function setCopiesAside(tables: Tables, record: VolumeRecord, change: Change): void {
  const remade = { volume: record.name, index: change.index };
  for (const each of datasetOf(tables.data, record).records) {
    const good = keptOf(tables.data, each).filter(({ isLastGood }) => isLastGood);
    const copies = [...copiesOf(tables.data, each), ...good];
    if (copies.length === 0) continue;
    const earlier = keptOf(tables.data, each).filter((row) => row.remade);
    for (const row of earlier)
      if (row.remade?.index !== earlier.at(-1)?.remade?.index) drop(tables, row, change);
    for (const { isLastGood: _isLastGood, ...copy } of copies)
      tables.keptData.put({ ...copy, kind: "aside", remade });
  }
}

/** Called before an install, which makes the folders anew. A rescue also answers the warning. */
export function forgetLoss(tables: Tables, record: VolumeRecord, isRescue: boolean): VolumeRecord {
  if (isRescue) acceptKept(tables, record);
  const { isMissing: _isMissing, folders: _folders, ...rest } = record;
  return rest;
}

/** Ends the warning about an earlier branch's data, which stays until a user prunes it. */
export function acceptKept(tables: Tables, record: VolumeRecord): void {
  for (const { remade, isLastGood, ...row } of keptOf(tables.data, record))
    if (remade ?? isLastGood) tables.keptData.put(row);
}
