import type { KeptView, VolumeDetails } from "../../../../contract/data/volume-data.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import {
  isUsersFolder,
  liveAround,
  copiesOf,
  isKept,
  nameOfKept,
} from "../../../../state/data/kept.ts";
import { dropOrder } from "../../../../state/data/orders.ts";
import { partsOf } from "../../../../state/data/dataset.ts";
import {
  asksForBackup,
  isAbandoned,
  isHostFolder,
  mirrorChange,
  protectionOf,
  usesOf,
  wantsBackup,
  wantsCopies,
} from "../../../../state/data/protection.ts";
import { isTied } from "../../../../state/data/ties.ts";
import {
  type DataOperation,
  IN_PLACE,
  isOpen,
  type KeptData,
  keyOf,
  operationsOn,
  WORK,
} from "../../../../state/data/records.ts";
import { isLastResort, riskOf } from "../../../../state/data/risk.ts";
import { withoutPhantoms } from "../../../../state/data/scaled-away.ts";
import { isAvailable } from "../../../../state/data/verdict.ts";
import { nameOfVolume } from "../../../../state/indexes.ts";
import type { VolumeRecord } from "../../../../state/tasks/volume.ts";
import { ok, type QueryResult } from "../answer.ts";
import { fullNameOf, momentOf, namesOf, placeOf } from "./names.ts";
import { type DataContext, operationViews, progressOn } from "./operations.ts";
import { dateOrNull } from "../date.ts";
import { byNameAndSlot, noSuchVolume, volumeView } from "./volumes.ts";
import { replicaOf } from "../../../../state/data/empty-start.ts";
import { verificationOf } from "../../../../state/clones/proofs.ts";
import { proofView } from "./clones.ts";
import { wantsSwitch } from "../../../../scheduler/data/mirror-moves.ts";
import { switchedSet } from "../../../../state/data/mirror-sets.ts";

/** Lists the records and the kept data of one volume, or of all if `volume` is null. */
export function volumeData(
  state: ClusterState,
  volume: string | null,
  context: DataContext,
): QueryResult {
  const { volumes, keptData, nodes } = state;
  const name = volume === null ? null : fullNameOf(state, volume);
  if (name === undefined) return noSuchVolume(state, volume ?? "");
  const all = name === null ? [...volumes.values()] : volumes.where(nameOfVolume, name);
  const records = withoutPhantoms(state, all);
  const rows = (name === null ? [...keptData.values()] : keptData.where(nameOfKept, name)).filter(
    (row) =>
      nodes.has(row.node) ? isKept(state, row) || row.dropped || row.staysOnDisk : !row.dropped,
  );
  // A user must still be able to prune all but copies.
  const { copies = [], others = [] } = Object.groupBy(rows, ({ kind }) =>
    kind === "copy" ? "copies" : "others",
  );
  // Each copy measures its volume, and a path of the machine may be a whole disk.
  const unmeasured = records
    .filter((each) => isAvailable(state, each) && !isHostFolder(state, each))
    .filter((each) => each.bytes === undefined || !wantsCopies(state, each))
    .flatMap((each) => partsOf(state, [each]));
  const viewOf = operationViews(state, context);
  return ok({
    unmeasured: Object.fromEntries(unmeasured.map((each) => [keyOf(each), each.parts])),
    volumes: records.toSorted(byNameAndSlot).map((each) => detailsOf(state, each, viewOf, context)),
    kept: [...withoutPhantoms(state, copies), ...others, ...records.flatMap(captureOf)]
      .toSorted((a, b) => byNameAndSlot(a, b) || b.atMs - a.atMs)
      .map((row) => keptView(state, row, context)),
  });
}

function detailsOf(
  state: ClusterState,
  record: VolumeRecord,
  viewOf: ReturnType<typeof operationViews>,
  context: DataContext,
): VolumeDetails {
  const { copies, everyMs } = protectionOf(state, [record]);
  const past = operationsOn(state, [record]);
  const shown = past.some(isOpen)
    ? past.filter(isOpen)
    : past.slice(-1).filter((each) => !isMoot(state, each, record));
  return {
    ...volumeView(state, record, context),
    ...namesOf(state, record),
    isTied: isTied(state, record),
    ...(replicaOf(state, record) && { startsEmpty: true }),
    isAbandoned: isAbandoned(state, record),
    isPartial: record.isPartial === true,
    bytes: record.bytes ?? null,
    pauseMs: record.pauseMs ?? null,
    wantedCopies: copies,
    everyMs: copies > 0 ? everyMs : null,
    copies: copiesOf(state, record).flatMap((row) =>
      row.node === record.node ? [] : momentOf(state, row),
    ),
    backups: [...state.backupTargets.values()].flatMap(({ name: target, onNode }) => {
      const atMs = record.backups?.find((each) => each.target === target)?.atMs ?? null;
      const job = (state.clones.size > 0 && usesOf(state, record)[0]?.job.name) || record.job;
      const proof = verificationOf(state, job, target) && {
        proof: proofView(state, job, target, record),
      };
      const place = onNode !== undefined && { onNode: placeOf(state, onNode).nodeName };
      return atMs !== null || asksForBackup(state, record, target)
        ? { target, at: dateOrNull(atMs, state), ...proof, ...place }
        : [];
    }),
    operations: shown.map((each) => viewOf(each)),
  };
}

/** Whether a move that a mirror has asked for has failed, and is no longer wanted. */
function isMoot(state: ClusterState, operation: DataOperation, record: VolumeRecord): boolean {
  const { request, isScheduled, failure } = operation;
  if (!isScheduled || failure === null || request.kind !== "move") return false;
  if (request.isMirrored !== undefined) return mirrorChange(state, record) !== request.isMirrored;
  const set = state.mirrorSets.get(switchedSet(operation) ?? "");
  return set !== undefined && !wantsSwitch(state, set);
}

function captureOf(record: VolumeRecord): readonly KeptData[] {
  const bytes = record.bytes ?? null;
  return record.hasCapture
    ? [{ ...record, parts: [], kind: "work", generation: WORK, atMs: 0, bytes }]
    : [];
}

function keptView(state: ClusterState, row: KeptData, context: DataContext): KeptView {
  const record = state.volumes.get(keyOf(row));
  const progress = row.dropped && progressOn(context, row.node, dropOrder(row).id);
  return {
    ...namesOf(state, row),
    ...momentOf(state, row),
    bytes: row.bytes,
    ...(row.snapshot && { snapshot: row.snapshot.id }),
    ...(row.isLastGood && { isLastGood: true }),
    ...(row.isFiles && { isFiles: true }),
    isWanted:
      liveAround(state, row) !== undefined ||
      (record !== undefined && isWanted(state, row, record)),
    isLastResort: isLastResort(state, row),
    isBeingDeleted: row.dropped !== undefined,
    trouble: progress?.trouble ?? null,
    staysOnDisk: !state.nodes.has(row.node) || (row.generation === IN_PLACE && isUsersFolder(row)),
    risk: riskOf(state, row),
    ...(row.hasGoneBack && { hasGoneBack: true }),
  };
}

function isWanted(state: ClusterState, row: KeptData, record: VolumeRecord): boolean {
  if (row.dropped !== undefined) return false;
  if (row.snapshot !== undefined) return state.jobs.has(row.snapshot.job);
  if (row.isLastGood) return wantsCopies(state, record);
  if (row.kind !== "work")
    return wantsCopies(state, record) && copiesOf(state, record).includes(row);
  const targets = [...state.backupTargets.keys()];
  return wantsCopies(state, record) || targets.some((each) => wantsBackup(state, record, each));
}
