import { datasetOf } from "../../data/dataset.ts";
import { copiesOf } from "../../data/kept.ts";
import { BREAK_WORDS, breakOf, isRemade, type Sights } from "../../data/lineage.ts";
import { impliedSettings, isHostFolder, pathOf } from "../../data/protection.ts";
import { type DataOperation, type DataResult, isRescue, keyOf } from "../../data/records.ts";
import { expectationOf } from "../../data/watches.ts";
import { nodeOfVolume } from "../../indexes.ts";
import { snapshotsOf } from "../../job-snapshots/snapshots.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import { isUp } from "../../tasks/task.ts";
import type { VolumeRecord } from "../../tasks/volume.ts";
import { stopTask } from "../stop-task.ts";
import { setCopiesAside } from "./lost-data.ts";
import { openBranches } from "../../job-snapshots/snapshots.ts";

/* Keeps the lineage of each record. See decision 0131. */

export type Lineage = NonNullable<VolumeRecord["lineage"]>;

export function lineageOf(record: VolumeRecord): Lineage {
  return record.lineage ?? { ...expectationOf([record]), index: 0 };
}

/** Each change gives the node's watch another id, so that no earlier answer counts. */
export function putLineage(
  tables: Tables,
  record: VolumeRecord,
  lineage: Omit<Lineage, "index">,
  change: Change,
  message: string | null = null,
): void {
  const { folders: _folders, ...latest } = tables.volumes.rows.get(keyOf(record)) ?? record;
  tables.putVolume({ ...latest, lineage: { ...lineage, index: change.index } }, change, message);
  for (const { job } of datasetOf(tables.data, latest).services) tables.jobChanges.add(job.name);
}

/**
 * Records what the owner has seen. `capture` is set if that has seen it, and only then do its marks
 * count. Returns whether the data is not the known one.
 */
export function followSights(
  tables: Tables,
  record: VolumeRecord,
  { sights = {}, isCramped, shortageBytes }: DataResult,
  change: Change,
  capture?: DataOperation,
): boolean {
  const { break: before, isCramped: wasCramped, shortageBytes: last, ...rest } = lineageOf(record);
  const bytes = isCramped === undefined ? last : shortageBytes;
  const room = { isCramped: true, ...(bytes && { shortageBytes: bytes }) } as const;
  const known = { ...rest, ...((isCramped ?? wasCramped) && room) };
  const own = ownSights(record, sights);
  const found = breakOf(lineageOf(record), own);
  if (found !== null) {
    const message = found === before ? null : `the volume ${record.name} ${BREAK_WORDS[found]}`;
    putLineage(tables, record, { ...known, break: found }, change, message);
    // A task that runs has the folder with which it began, unless the whole disk has gone back.
    for (const task of datasetOf(tables.data, record).tasks)
      if (found === "older" || !isUp(task) || task.pause !== null)
        stopTask(tables, { ...task, mustRestart: true }, `its data ${BREAK_WORDS[found]}`, change);
    return true;
  }
  const scratch = isHostFolder(tables.data, record) && ({ mayBeEmpty: true } as const);
  // Scratch space may be new after each boot, which says nothing about the other data.
  const isBranch = isRemade(known, own) && (!scratch || known.capturedAtMs !== undefined);
  const parts = Object.entries(own).map(([id, { isEmpty: _isEmpty, mark, ...place }]) => {
    const counted = capture ? mark : isBranch ? undefined : known.parts[id]?.mark;
    return [id, { ...place, ...scratch, ...(counted !== undefined && { mark: counted }) }] as const;
  });
  const isReplaced = isBranch && isSavedWithoutCopies(tables, record);
  const branchMs = capture?.dataAtMs ?? change.timeMs;
  const firstBranchMs = openBranches(tables.data, record).at(-1) ?? branchMs;
  if (isBranch) setCopiesAside(tables, record, change);
  const next = {
    ...known,
    parts: { ...known.parts, ...Object.fromEntries(parts) },
    ...(capture && { capturedAtMs: capture.dataAtMs }),
    ...(isBranch && { branchMs, ...(tables.cluster.featureLevel >= 5 && { firstBranchMs }) }),
    ...(isReplaced && ({ isReplaced: true } as const)),
  };
  putLineage(tables, record, next, change, before ? `the volume ${record.name} is back` : null);
  return isBranch;
}

/** Called at level 5. Each absolute path gets a new watch, which may ask for a survey. */
export function renewPathWatches(tables: Tables, change: Change): void {
  const paths = [...tables.volumes.rows.values()].filter(
    (each) => impliedSettings(tables.data, each).length > 0,
  );
  for (const record of paths) putLineage(tables, record, lineageOf(record), change);
}

/** Copies that are set aside carry the warning about a branch. Backups and snapshots cannot. */
function isSavedWithoutCopies({ data: state }: Tables, record: VolumeRecord): boolean {
  if (copiesOf(state, record).length > 0) return false;
  const rows = snapshotsOf(state, record.job).flatMap((each) => each.rows);
  return record.backups?.[0] !== undefined || rows.some((row) => keyOf(row) === keyOf(record));
}

/** A worker may report anything, and a result covers the parts of several records. */
function ownSights(record: VolumeRecord, sights: Sights): Sights {
  const key = keyOf(record);
  const ids = record.anonymous?.targets.map((target) => `${key}:${target}`) ?? [key];
  return Object.fromEntries(Object.entries(sights).filter(([id]) => ids.includes(id)));
}

/** An install also replaces the folders that other records have in its paths. */
export function forgetInnerFolders(
  tables: Tables,
  { volumes, targets }: DataOperation,
  change: Change,
): void {
  const covered = volumes.filter(({ isCovered }) => isCovered);
  const paths = covered.flatMap((each) => pathOf(each) ?? []);
  if (paths.length === 0) return;
  for (const record of tables.volumes.rows.where(nodeOfVolume, ...targets)) {
    if (record.lineage === undefined || covered.some(({ name }) => name === record.name)) continue;
    const { break: _break, ...rest } = record.lineage;
    if (paths.some((path) => `${pathOf(record)}/`.startsWith(`${path}/`)))
      putLineage(tables, record, { ...rest, parts: {} }, change);
  }
}

/** Returns the lineage for the data that an operation is about to install. */
export function installedLineage(
  tables: Tables,
  record: VolumeRecord,
  operation: DataOperation,
  change: Change,
): Lineage {
  const { branchMs, firstBranchMs, capturedAtMs, isReplaced, loss } = lineageOf(record);
  const kept = { index: change.index, parts: {}, ...(capturedAtMs && { capturedAtMs }) };
  const branch =
    branchMs === undefined ? {} : { branchMs, ...(firstBranchMs && { firstBranchMs }) };
  if (!isRescue(operation))
    return { ...kept, ...branch, ...(isReplaced && { isReplaced }), ...(loss && { loss }) };
  // A user who has asked for older data has accepted the loss.
  if (!operation.isScheduled) return { ...kept, ...branch };
  const untilMs = tables.nodes.rows.get(record.node)?.livenessAtMs ?? change.timeMs;
  const fromMs = Math.min(operation.dataAtMs, loss?.fromMs ?? Infinity);
  // An upload that counts as failed may still arrive, so any later capture may be a backup.
  const savedAtMs = [capturedAtMs ?? 0, ...(record.backups ?? []).map(({ atMs }) => atMs)];
  const mayBeBehindBackup = savedAtMs.some((atMs) => atMs > operation.dataAtMs);
  return {
    ...kept,
    ...(mayBeBehindBackup ? { branchMs: change.timeMs } : branch),
    loss: { fromMs, untilMs: Math.max(fromMs, untilMs), nodeName: record.nodeName },
  };
}
