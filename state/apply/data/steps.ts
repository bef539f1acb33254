import { sum } from "../../../lib/collections.ts";
import type { Fault } from "../../../lib/errors.ts";
import type { CommandOf } from "../../command.ts";
import { outdatedOn } from "../../data/before-mirror.ts";
import { copiesOf, keptInPlace, nodeOfDropped } from "../../data/kept.ts";
import { awaited, dropOrder, orderId, recordsOf } from "../../data/orders.ts";
import { protectionOf } from "../../data/protection.ts";
import {
  participleOf,
  type DataOperation,
  type DataResult,
  IN_PLACE,
  isInPlace,
  isOpen,
  isRescue,
  replacesData,
  type KeptData,
  keptKey,
  keyOf,
  isUploading,
  siblingsOf,
  snapshotOf,
  takesCapture,
  openOperations,
  operationsOn,
  type Phase,
  type VolumeParts,
  WORK,
} from "../../data/records.ts";
import { nextPhase, obstacleOf, tasksOf } from "../../data/verdict.ts";
import { asideOf } from "../../ids.ts";
import { isEmptying } from "../../nodes/node-record.ts";
import { CHANGED, type Outcome, UNCHANGED } from "../../outcome.ts";
import { blank, type Change, type Tables } from "../../tables/tables.ts";
import type { VolumeRecord } from "../../tasks/volume.ts";
import { setTied } from "./anonymous-volumes.ts";
import { noteFindings, noteRound } from "./backup-findings.ts";
import { ignoreVolume } from "./found-volumes.ts";
import { stopTask } from "../stop-task.ts";
import { dropCapture, dropWork, keptRow } from "./kept-data.ts";
import { followFolders, forgetLoss, setMissing } from "./lost-data.ts";
import { followSights, forgetInnerFolders, installedLineage } from "./lineage.ts";
import { watchedBy } from "../../data/watches.ts";
import { gradeOf, healthOf, provenanceOf } from "../../data/provenance.ts";
import { dropConsumed, dropCopies, recordCopies, recordSnapshot } from "./generations.ts";
import { predates } from "../../replay-rules.ts";
import { arriving, setOf, switchedSet } from "../../data/mirror-sets.ts";
import { changeSetOwner } from "./mirror-owner.ts";
import { restartReaders } from "./mirrored-mounts.ts";

/** An ended operation stays for the client that follows it, and longer if it is the last one. */
const FOLLOWED_MS = 3_600_000;
const LAST_MS = 7 * 86_400_000;

/** Stores the result of an order. Results of earlier phases, operations and owners are skipped. */
export function applyDataResult(
  tables: Tables,
  { node, order, result }: CommandOf<"data-result">,
  change: Change,
): Outcome {
  const watched = result.sights ? watchedBy(tables.data, node, order) : undefined;
  if (watched !== undefined) {
    if (result.survey) tables.volumes.put({ ...watched, survey: result.survey });
    const isOther = followSights(tables, watched, result, change);
    if (isOther && tables.volumes.rows.get(keyOf(watched))?.lineage?.break === undefined)
      endReaders(tables, watched, change);
    // A forecast may be wrong, so it costs only a capture and never a snapshot.
    if (result.isFilling && !operationsOn(tables.data, [watched]).some(isOpen))
      dropCapture(tables, watched, change);
    return CHANGED;
  }
  const dropped = tables.keptData.rows
    .where(nodeOfDropped, node)
    .find((row) => dropOrder(row).id === order);
  if (dropped !== undefined) {
    const { dropped: _dropped, ...row } = dropped;
    const stays = result.failure !== undefined && row.generation === IN_PLACE;
    if (stays && !predates(tables.cluster.featureLevel, "confirmed-disks"))
      tables.keptData.put({ ...row, staysOnDisk: true });
    else tables.keptData.remove(keptKey(row));
    return CHANGED;
  }
  const operation = openOperations(tables.data, node).find((each) => orderId(each) === order);
  if (operation === undefined || !awaited(operation).includes(node)) return UNCHANGED;
  // With such a name, a worker could make the holder of a copy delete data that is no copy.
  const { generation = "" } = result;
  if (isInPlace(generation) || generation === WORK || generation.endsWith(asideOf({ id: "" })))
    return UNCHANGED;
  const kept = noteFindings(tables, operation, node, result);
  tables.dataOperations.put({ ...operation, results: [...operation.results, { ...kept, node }] });
  if (operation.request.kind === "snapshot") tables.jobChanges.add(operation.request.snapshot.job);
  const missing = result.failure?.details["missingPart"];
  for (const [{ parts }, record] of withRecords(tables, operation))
    if (operation.phase === "capture" && parts.some(({ id }) => id === missing))
      setMissing(tables, record, true);
  return CHANGED;
}

/** Called when data begins a branch. What these operations read would count for the new one. */
export function endReaders(tables: Tables, record: VolumeRecord, change: Change): void {
  for (const operation of operationsOn(tables.data, [record]))
    if (
      operation.request.kind !== "snapshot" &&
      ["capture", "send", "upload"].includes(operation.phase)
    )
      endOperation(tables, operation, "cancelled", change);
}

/** Enters the next phase. The nodes of a snapshot do so in one log entry. */
export function advanceAll(tables: Tables, operation: DataOperation, change: Change): void {
  const isJoint = operation.phase !== "queued" && operation.phase !== "install";
  for (const { id } of [operation, ...(isJoint ? siblingsOf(tables.data, operation) : [])]) {
    const latest = id === operation.id ? operation : tables.dataOperations.rows.get(id);
    if (latest?.phase === operation.phase) advance(tables, latest, change);
  }
}

/** A recovery or restore stays in a mounted set only if it happens on the set's owner. */
function withDestinations({ data: state }: Tables, operation: DataOperation): DataOperation {
  if (operation.phase !== "queued" || !isRescue(operation) || state.mirrorSets.size === 0)
    return operation;
  const volumes = operation.volumes.map((volume) => {
    const set = setOf(state, state.volumes.get(keyOf(volume)) ?? {});
    const stays = set?.isMounted === true && set.owner === operation.targets[0];
    return stays ? { ...volume, into: set.id } : volume;
  });
  return { ...operation, volumes };
}

function advance(tables: Tables, given: DataOperation, change: Change): void {
  const operation = withDestinations(tables, given);
  const [phase, [result]] = [nextPhase(operation), operation.results];
  if (operation.phase !== "install" && operation.phase !== "send")
    measure(tables, operation, change);
  // The capture may have found other data than it was asked for.
  const obstacle = operation.phase === "capture" ? obstacleOf(tables.data, operation) : null;
  if (obstacle !== null || phase === "done")
    return endOperation(tables, operation, obstacle ?? finish(tables, operation, change), change);
  if (isRescue(operation)) endInstalls(tables, { ...operation, phase }, change);
  if (phase === "stop")
    for (const task of tasksOf(tables.data, operation))
      stopTask(
        tables,
        { ...task, mustRestart: true },
        `its data is being ${participleOf(operation.request)}`,
        change,
      );
  if (phase === "upload") noteRound(tables, operation);
  if (phase === "install") changeOwner(tables, operation, change);
  const isNow = phase === "capture" || phase === "final" || operation.source === null;
  const data = {
    generation: result?.generation ?? operation.generation,
    dataAtMs: isNow ? change.timeMs : operation.dataAtMs,
  };
  const next = { ...withCaptureTerms(tables, operation, phase, change), ...data, results: [] };
  putPhase(tables, next, phase, change);
}

/** The services must work before and after a capture. A deployment has judged them for its own. */
function withCaptureTerms(
  tables: Tables,
  operation: DataOperation,
  phase: Phase,
  { timeMs }: Change,
): DataOperation {
  const [state, { source, provenance, request, volumes }] = [tables.data, operation];
  if (predates(state.featureLevel, "lineage") || source === null) return operation;
  const records = recordsOf(state, operation);
  if (operation.phase === "capture" && provenance !== undefined) {
    const [{ hasRun: _hasRun, ...origin }, after] = [provenance, healthOf(state, records, timeMs)];
    const isWorse = gradeOf(after) < gradeOf(provenance);
    return isWorse ? { ...operation, provenance: { ...origin, ...after } } : operation;
  }
  if (phase !== "capture" && request.kind !== "snapshot") return operation;
  const { isSpare: _isSpare, ...rest } = operation;
  const isTaken = operationsOn(state, volumes).some(
    (each) => isUploading(each) && each.targets.length === 0,
  );
  return {
    ...rest,
    provenance: provenance ?? provenanceOf(state, records, source, timeMs),
    ...(isTaken && { isSpare: true }),
  };
}

/**
 * A rescue may fail, so a stalled install keeps its chance until the owner changes. On the same
 * node it ends at once, because both need the folder for incoming data.
 */
function endInstalls(tables: Tables, rescue: DataOperation, change: Change): void {
  for (const other of operationsOn(tables.data, rescue.volumes)) {
    const isInTheWay = rescue.phase === "install" || other.targets[0] === rescue.targets[0];
    if (other.phase === "install" && isInTheWay) endOperation(tables, other, "cancelled", change);
  }
}

function putPhase(tables: Tables, operation: DataOperation, phase: Phase, change: Change): void {
  tables.dataOperations.put({ ...operation, phase, phaseAtMs: change.timeMs });
  for (const { job } of [...operation.volumes, snapshotOf(operation) ?? []].flat())
    tables.jobChanges.add(job);
}

/** Yields the volumes of an operation whose records are still those that it began with. */
function* withRecords(
  tables: Tables,
  operation: DataOperation,
): Iterable<readonly [DataOperation["volumes"][number], VolumeRecord]> {
  for (const volume of operation.volumes) {
    const record = tables.volumes.rows.get(keyOf(volume));
    if (record !== undefined && record.createdAtMs <= operation.createdAtMs) yield [volume, record];
  }
}

function bytesOf({ parts }: VolumeParts, result: DataResult | undefined): number | null {
  const sizes = parts.flatMap(({ id }) => result?.bytes?.[id] ?? []);
  // A worker may report any sizes, and no node could read a snapshot with a larger sum.
  return sizes.length === 0 ? null : Math.min(sum(sizes), Number.MAX_SAFE_INTEGER);
}

function measure(tables: Tables, operation: DataOperation, change: Change): void {
  const [result] = operation.results;
  for (const [volume, record] of withRecords(tables, operation)) {
    const bytes = bytesOf(volume, result);
    const pause = result?.pauseMs === undefined ? {} : { pauseMs: result.pauseMs };
    const capture = operation.phase === "capture" && ({ hasCapture: true } as const);
    const seen = capture && result ? followFolders(tables, record, volume, result, change) : record;
    if (bytes !== null) tables.putVolume({ ...seen, bytes, ...pause, ...capture }, change, null);
    if (capture && result?.sights && bytes !== null)
      followSights(tables, record, result, change, operation);
  }
}

/** The source's data stays in its place. So does every copy that is newer than the new data. */
function changeOwner(tables: Tables, operation: DataOperation, change: Change): void {
  const target = tables.nodes.rows.inOrder(new Set(operation.targets))[0];
  if (target === undefined) return;
  const set = tables.mirrorSets.rows.get(switchedSet(operation) ?? "");
  if (set !== undefined) return changeSetOwner(tables, set, target.id, change);
  for (const [volume, record] of withRecords(tables, operation)) {
    if (record.node === target.id && !volume.isCovered) continue;
    const isSamePlace = record.node === target.id && record.mirrorSet === volume.into;
    const origin = record.mirrorSet === undefined && {
      beforeMirror: outdatedOn(tables.data, record)?.id ?? record.node,
    };
    const copies = copiesOf(tables.data, record);
    // The date of a backup comes from another clock, so any copy may be newer.
    const newestMs = operation.request.kind === "restore" ? -Infinity : operation.dataAtMs;
    for (const copy of copies)
      if (!volume.isCovered || (copy.atMs > newestMs && copy.generation !== operation.generation))
        tables.keptData.put({ ...copy, kind: "aside" });
    const source = tables.nodes.rows.get(record.node);
    const lastSeenMs =
      source?.liveness === "ready" ? change.timeMs : (source?.livenessAtMs ?? copies[0]?.atMs ?? 0);
    const partial = record.isPartial && { isPartial: record.isPartial };
    const left = keptRow(tables, volume, record.node, {
      kind: "left",
      generation: IN_PLACE,
      atMs: record.lineage?.break === undefined ? lastSeenMs : 0,
      ...partial,
      ...(operation.request.kind === "move" && { isMoved: true }),
      ...(record.lineage?.break === "older" && { hasGoneBack: true }),
    });
    const others = volume.into === undefined ? keptInPlace(tables.data, volume, target.id) : [];
    const [inTheWay] = isSamePlace ? [left] : others;
    if (inTheWay !== undefined)
      tables.keptData.put({
        ...inTheWay,
        slot: volume.slot,
        parts: arriving(volume).parts,
        kind: "aside",
        generation: asideOf(operation),
        ...(!predates(tables.cluster.featureLevel, "confirmed-disks") && { isUnconfirmed: true }),
      });
    if (!isSamePlace) leaveBehind(tables, record, left, volume, change);
    const owner = {
      node: target.id,
      nodeName: target.name,
      engineId: target.engineId,
      modifiedIndex: change.index,
    };
    const content = volume.isCovered
      ? ({ isUsed: true, isPartial: true } as const)
      : ({ isUsed: false, cause: "lost", createdAtMs: operation.createdAtMs } as const);
    const latest = tables.volumes.rows.get(keyOf(record)) ?? record;
    const lineage = !predates(tables.cluster.featureLevel, "lineage") && {
      lineage: installedLineage(tables, latest, operation, change),
    };
    const { mirrorSet: _mirrorSet, ...rest } = forgetLoss(tables, latest, isRescue(operation));
    const place = volume.into !== undefined && { mirrorSet: volume.into, ...origin };
    tables.putVolume({ ...rest, ...owner, ...place, ...content, ...lineage }, change, null);
  }
}

function leaveBehind(
  tables: Tables,
  record: VolumeRecord,
  left: KeptData,
  volume: VolumeParts,
  change: Change,
): void {
  // A missing folder may be on a disk that comes back.
  const isGone = record.isMissing && record.anonymous?.targets.length === 1;
  // After the restore of a cluster, no node has an order for the set that the record names.
  const isUnreachable = record.mirrorSet !== undefined && setOf(tables.data, record) === undefined;
  if (isUnreachable) return;
  if (!isGone) tables.keptData.put(left);
  dropWork(tables, volume, record.node, change);
  if (volume.parts[0]?.kind === "volume") ignoreVolume(tables, record.node, record.name, change);
}

/** Records what the last phase has achieved. Returns why that is not all that was asked for. */
function finish(tables: Tables, operation: DataOperation, change: Change): Fault | null {
  const {
    request,
    dataAtMs: atMs,
    results: [result],
  } = operation;
  if (switchedSet(operation) !== undefined) return null;
  const volumes = [...withRecords(tables, operation)];
  if (request.kind === "copy") return recordCopies(tables, operation, volumes, change);
  if (request.kind === "snapshot") return recordSnapshot(tables, operation, request, change);
  if (request.kind === "delete") tables.clearPlace({ name: request.name, slot: 1 }, request.node);
  const target = request.kind === "state-backup" && tables.backupTargets.rows.get(request.target);
  if (target) tables.backupTargets.put({ ...target, savedAtMs: atMs });
  for (const [volume, { isPartial: _isPartial, ...record }] of volumes) {
    if (request.kind === "backup") {
      const others = (record.backups ?? []).filter((each) => each.target !== request.target);
      tables.putVolume(
        { ...record, backups: [...others, { target: request.target, atMs }] },
        change,
        null,
      );
    } else if (request.kind === "delete") {
      dropCopies(tables, record, change);
      if (record.pauseMs !== undefined) dropWork(tables, volume, record.node, change);
      tables.removeVolume(record, change, null);
    } else if (volume.isCovered || record.node !== operation.source) {
      const [generation, bytes] = [asideOf(operation), bytesOf(volume, result)];
      const content = { kind: "aside", generation, atMs: 0 } as const;
      const found = keptRow(tables, arriving(volume), record.node, content);
      const stored = tables.keptData.rows.get(keptKey(found));
      const { isUnconfirmed: _isUnconfirmed, ...row } = stored ?? found;
      if (bytes !== null) tables.keptData.put({ ...row, bytes });
      else if (volume.parts.length > 0) tables.keptData.remove(keptKey(row));
      else if (stored?.isUnconfirmed) tables.keptData.put(row);
      const { beforeMirror, ...returned } = record;
      const isBack = record.mirrorSet === undefined && record.node === beforeMirror;
      const installed = isBack ? returned : record;
      tables.putVolume(installed, change, null);
      if (result?.sights) followSights(tables, installed, result, change);
    }
  }
  if (request.kind === "move" && request.isMirrored !== undefined)
    for (const node of operation.targets) restartReaders(tables, node, change);
  if (result?.hasConsumed) dropConsumed(tables, operation, change);
  if (replacesData(operation)) forgetInnerFolders(tables, operation, change);
  return null;
}

/** Ends an operation in any phase. Its volumes are no longer held, so their tasks start again. */
export function endOperation(
  tables: Tables,
  operation: DataOperation,
  end: Fault | "cancelled" | null,
  change: Change,
): void {
  const failure =
    end === "cancelled" || end === null
      ? null
      : withOverruns(tables, operation, withSourceName(tables, operation, end));
  putPhase(
    tables,
    { ...operation, failure },
    end === null ? "done" : failure ? "failed" : "cancelled",
    change,
  );
  cleanUp(tables, operation, end, change);
  forgetEnded(tables, operation, change);
  for (const { id } of end === null ? [] : siblingsOf(tables.data, operation)) {
    const sibling = tables.dataOperations.rows.get(id);
    if (sibling && isOpen(sibling) && sibling.phase !== "install")
      endOperation(tables, sibling, failure ?? "cancelled", change);
  }
  const {
    request,
    volumes: [first],
    targets,
    isScheduled,
  } = operation;
  const isRoutine = isScheduled && !replacesData(operation) && request.kind !== "snapshot";
  if (first === undefined || (isRoutine && failure === null)) return;
  const receivers = new Set(request.kind === "backup" ? [] : targets);
  const nodes = tables.nodes.rows.inOrder(receivers).map(({ name }) => name);
  const staysHere = request.kind === "move" && request.isMirrored !== undefined;
  const where = nodes.length > 0 && !staysHere ? ` to ${nodes.join(" and ")}` : "";
  const outcome = `${end === null ? "" : "not "}${participleOf(request)}${where}`;
  const message = `the volume ${first.name} of slot ${first.slot} was ${outcome}${failure ? `: ${failure.message}` : ""}`;
  const job = snapshotOf(operation)?.job ?? first.job;
  change.events.push({ ...blank(change, "job"), job, node: operation.source, message });
}

/** The network knows the other end of a transfer only by its id. */
function withSourceName(tables: Tables, { source }: DataOperation, failure: Fault): Fault {
  const node = source === null ? undefined : tables.nodes.rows.get(source);
  if (node === undefined || failure.details["node"] !== source) return failure;
  return { ...failure, message: failure.message.replaceAll(node.id, node.name) };
}

/** Counts the pauses in a row that were too long, because ended operations are forgotten. */
function withOverruns(tables: Tables, operation: DataOperation, failure: Fault): Fault {
  const { maxPauseMs } = failure.details;
  if (maxPauseMs === undefined || tables.cluster.featureLevel < 5) return failure;
  const earlier = tables.dataOperations.rows.where(subjectOf, ...subjectOf(operation));
  const last = earlier.findLast((each) => !isOpen(each))?.failure?.details;
  const overruns = last?.["maxPauseMs"] === maxPauseMs ? Number(last["overruns"] ?? 1) + 1 : 1;
  return { ...failure, details: { ...failure.details, overruns } };
}

function forgetEnded(
  { dataOperations: table }: Tables,
  newest: DataOperation,
  { timeMs }: Change,
): void {
  for (const old of table.rows.where(subjectOf, ...subjectOf(newest)))
    if (
      old.id !== newest.id &&
      !isOpen(old) &&
      (old.isScheduled || timeMs >= old.phaseAtMs + FOLLOWED_MS)
    )
      table.remove(old.id);
  // The oldest come first, so this ends soon.
  for (const old of table.rows.values()) {
    if (timeMs < old.createdAtMs + LAST_MS) return;
    if (!isOpen(old) && timeMs >= old.phaseAtMs + LAST_MS) table.remove(old.id);
  }
}

function subjectOf({ request, volumes: [first] }: DataOperation): readonly string[] {
  return [
    `${request.kind} ${"target" in request ? request.target : ""} ${first ? keyOf(first) : ""}`,
  ];
}

/** Whether the operation may leave a partial capture, whose size no record knows. */
function abandonsCapture(
  { data: state }: Tables,
  operation: DataOperation,
  volume: VolumeParts,
  end: Fault | "cancelled",
): boolean {
  if (predates(state.featureLevel, "unlisted-captures") || !takesCapture(operation)) return false;
  const isNeeded = operationsOn(state, [volume]).some((each) => isOpen(each) && takesCapture(each));
  if (isNeeded) return false;
  if (state.volumes.get(keyOf(volume))?.hasCapture !== true) return true;
  const { phase, isScheduled, request } = operation;
  if (state.featureLevel < 5 || (phase !== "precopy" && phase !== "capture")) return false;
  // A schedule gives way to a snapshot, which is queued next and goes on from this capture.
  if (end === "cancelled") return !isScheduled || request.kind === "snapshot";
  // Its repetition would have to write all data again, which makes another overrun likelier.
  if (isScheduled && request.kind !== "snapshot" && "maxPauseMs" in end.details) return false;
  // These failures come before the capture is touched, and it may be the last good data.
  return (end.details["break"] ?? end.details["missingPart"]) === undefined;
}

function cleanUp(
  tables: Tables,
  operation: DataOperation,
  end: Fault | "cancelled" | null,
  change: Change,
): void {
  const isDone = end === null;
  const { phase, volumes, targets, source, generation, request } = operation;
  const records = recordsOf(tables.data, operation);
  const isRepeated =
    tables.backupTargets.rows.size > 0 || protectionOf(tables.data, records).copies > 0;
  const mayHaveFetched = phase === "send" || phase === "upload";
  const isAbandoned = !isDone && replacesData(operation) && phase !== "install";
  for (const volume of volumes) {
    const isOrphan = tables.volumes.rows.get(keyOf(volume))?.node !== source;
    const isOnce = request.kind === "copy" || (request.kind === "snapshot" && !isDone);
    const isSpare = isOnce ? isOrphan || !isRepeated : request.kind === "backup" && isOrphan;
    const isPartial = !isDone && abandonsCapture(tables, operation, volume, end);
    if ((isSpare || isPartial) && source !== null && phase !== "queued")
      dropWork(tables, volume, source, change);
    if (request.kind === "snapshot" && phase === "capture" && !isDone && source !== null)
      dropWork(tables, volume, source, change, operation.id);
    for (const node of switchedSet(operation) === undefined ? targets : []) {
      if (isAbandoned) dropWork(tables, arriving(volume), node, change);
      if (mayHaveFetched) dropWork(tables, arriving(volume), node, change, generation);
    }
  }
  const owner = source === null ? undefined : tables.nodes.rows.get(source);
  if (
    isAbandoned &&
    owner?.liveness === "ready" &&
    !isEmptying(owner) &&
    phase !== "stop" &&
    phase !== "final"
  )
    for (const record of records)
      if (!record.isPartial || predates(tables.cluster.featureLevel, "lasting-install"))
        setTied(tables, record, false, change);
}
