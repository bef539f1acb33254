import { type Fault, fault } from "../../../lib/errors.ts";
import { openTakeOver } from "../../data/take-overs.ts";
import { didYouMean } from "../../../lib/suggest.ts";
import type { CommandOf } from "../../command.ts";
import { datasetOf, datasetsOf, partsOf } from "../../data/dataset.ts";
import { gapFault } from "../../data/gaps.ts";
import { globalFault, globalPaths } from "../../data/global-paths.ts";
import type { Job } from "../../jobs/job.ts";
import { keptOf } from "../../data/kept.ts";
import { hasFilesOf, movedWith, pathsToName } from "../../data/path-users.ts";
import {
  dataOfJob,
  impliedSettings,
  isAbandoned,
  isHostFolder,
  mirrorChange,
  pathOf,
  wantsBackup,
  wantsCopies,
} from "../../data/protection.ts";
import {
  type DataOperation,
  type DataRequest,
  type DataState,
  indexOfOperation,
  isOpen,
  isRescue,
  replacesData,
  type KeptData,
  operationsOn,
  openOperations,
  takesTurn,
} from "../../data/records.ts";
import { inProgress, obstacleOf } from "../../data/verdict.ts";
import { recordsOf } from "../../data/orders.ts";
import { same } from "../../equal.ts";
import type { NodeId } from "../../ids.ts";
import { CHANGED, type Outcome, refused, UNCHANGED } from "../../outcome.ts";
import { nameOfVolume, nodeOfVolume, fixedNameOfVolume, TEMPLATED } from "../../indexes.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import { filledVolumeName, volumeKey, type VolumeRecord } from "../../tasks/volume.ts";
import { setTied } from "./anonymous-volumes.ts";
import { endOperation } from "./steps.ts";
import { predates } from "../../replay-rules.ts";
import { setOf, switchedSet } from "../../data/mirror-sets.ts";
import { createSet } from "./mirror-owner.ts";
import { homeOf, mayEnter } from "./mirrored-mounts.ts";

/* Turns requests into queued operations. scheduler/data/ takes them from there. */

const MAX_OPEN_OPERATIONS = 10_000;

type Asked = Omit<CommandOf<"data-request">, "kind">;
type OnVolume = Extract<DataRequest, { volume: string }>;
type Scope = Pick<DataOperation, "source" | "volumes"> & Partial<DataOperation>;

/** A request that is already queued, or a move that is under way, is not begun again. */
export function applyDataRequest(tables: Tables, given: Asked, change: Change): Outcome {
  const [state, request] = [tables.data, leavingMirror(tables.data, given.request)];
  const asked = { ...given, request };
  if ("target" in request && !state.backupTargets.has(request.target))
    return noSuchTarget(tables, request.target);
  const open = openOperations(state);
  const isFresh = (each: DataOperation): boolean =>
    each.phase === "queued" || replacesData(each) || request.kind === "delete";
  const twin = open.find(
    (each) =>
      same(each.request, request) && isFresh(each) && (asked.isScheduled || !each.isScheduled),
  );
  if (twin !== undefined) return { kind: "done", changed: false, version: twin.index };
  if (open.length >= MAX_OPEN_OPERATIONS)
    return refused(
      fault(
        "overloaded",
        `${MAX_OPEN_OPERATIONS} operations on data are waiting`,
        "Try again later.",
      ),
    );
  const scope = scopeOf(state, request);
  if ("code" in scope) return refused(scope);
  const operation = newOperation(tables, asked, scope, change);
  const chosen = "node" in request && request.node !== null ? [request.node] : [];
  const refusal =
    refusalOf(state, operation) ?? obstacleOf(state, { ...operation, targets: chosen });
  if (refusal !== null) return refused(refusal);
  if (request.kind === "move" && request.node === operation.source) return UNCHANGED;
  const isEntering = request.kind === "move" && request.isMirrored === true;
  const routed = isEntering ? intoMirrorSet(tables, operation, change) : operation;
  if (routed === null)
    return refused(fault("conflict", "Older data is being deleted in the mirror", "Try again."));
  queue(tables, routed, change);
  return { kind: "done", changed: true, version: change.index };
}

/** Data whose mirror is off goes to a named node as plain files, which need less room. */
function leavingMirror(state: DataState, request: Asked["request"]): Asked["request"] {
  if (request.kind !== "move" || request.node === null) return request;
  const record = state.volumes.get(volumeKey(request.volume, request.slot ?? 1));
  const isLeaving = record?.mirrorSet !== undefined && mirrorChange(state, record) === false;
  return isLeaving ? { ...request, isMirrored: false } : request;
}

/** The data joins the set of its dataset or its job, or gets a new one. Null if it must wait. */
function intoMirrorSet(
  tables: Tables,
  operation: DataOperation,
  change: Change,
): DataOperation | null {
  const [state, records] = [tables.data, recordsOf(tables.data, operation)];
  const [first] = records;
  if (first === undefined) return null;
  const into =
    records.flatMap((each) => setOf(state, each)?.id ?? [])[0] ??
    homeOf(state, first.job) ??
    createSet(tables, first.job, first.node, change);
  const owner = state.mirrorSets.get(into)?.owner;
  if (owner === undefined || !mayEnter(state, into, owner)) return null;
  const volumes = operation.volumes.map((each) => (each.isCovered ? { ...each, into } : each));
  return { ...operation, volumes };
}

export function newOperation(
  tables: Tables,
  { request, isScheduled }: Asked,
  scope: Scope,
  { index, timeMs }: Change,
): DataOperation {
  // With the time in it, no cluster that is restored on the same machines has the id again.
  const nth = tables.dataOperations.rows.where(indexOfOperation, String(index)).length;
  const id = `${timeMs.toString(36)}-${index.toString(36)}-${nth}`;
  const times = { phaseAtMs: timeMs, dataAtMs: timeMs, createdAtMs: timeMs };
  return {
    id,
    index,
    request,
    isScheduled,
    targets: [],
    phase: "queued",
    results: [],
    generation: id,
    failure: null,
    ...times,
    ...scope,
  };
}

/** Whatever replaces or deletes data does not wait for a copy or a backup, which may take hours. */
export function queue(tables: Tables, operation: DataOperation, change: Change): void {
  if (replacesData(operation) || operation.request.kind === "delete")
    for (const other of operationsOn(tables.data, operation.volumes).filter(isOpen))
      if (mustGiveWay(tables, other, operation)) endOperation(tables, other, "cancelled", change);
  if (replacesData(operation))
    for (const record of recordsOf(tables.data, operation)) setTied(tables, record, true, change);
  tables.dataOperations.put(operation);
  for (const { job } of operation.volumes) tables.jobChanges.add(job);
}

function mustGiveWay(tables: Tables, other: DataOperation, { request }: DataOperation): boolean {
  if (other.request.kind === "snapshot") return request.kind !== "move";
  return other.phase !== "install" || predates(tables.cluster.featureLevel, "lasting-install");
}

function scopeOf(state: DataState, request: DataRequest): Scope | Fault {
  if (request.kind === "snapshot" || (request.kind === "recover" && request.snapshot))
    return fault("invalid", "Snapshots have their own commands", "Use `orch snapshot`.");
  if (request.kind === "state-backup") return { source: null, volumes: [] };
  if (request.kind === "delete") {
    const { node: id, name } = request;
    const records = state.volumes
      .where(fixedNameOfVolume, name, TEMPLATED)
      .filter(({ node }) => node === id)
      .filter((each) => filledVolumeName(each, { id, name: each.nodeName }) === name);
    const user = state.jobs
      .where(dataOfJob, name, ...records.map((each) => each.name))
      .find(({ removing }) => !removing);
    if (user !== undefined)
      return fault(
        "conflict",
        `The job ${user.name} mounts the volume ${name}`,
        `Remove the job first, with \`orch job rm ${user.name}\`.`,
      );
    return { source: id, volumes: volumesOf(state, records, true) };
  }
  const { volume, slot } = request;
  const record = state.volumes.get(volumeKey(volume, slot));
  if (record === undefined) {
    const hint = didYouMean(volume, state.volumes.terms(nameOfVolume).toSorted(), "orch volume ls");
    return fault(
      "not-found",
      `The cluster has no record of a volume "${volume}" for replica ${slot}`,
      hint,
      { volume, slot },
    );
  }
  return scopeAround(state, request, record);
}

export function scopeAround(state: DataState, request: OnVolume, record: VolumeRecord): Scope {
  const records =
    request.kind === "move" ? movedWith(state, record) : datasetOf(state, record).records;
  const covered = records.filter((each) => isCovered(state, request, record, each));
  const isInside = (each: VolumeRecord): boolean =>
    covered.some(({ name }) =>
      each.name === name
        ? !each.anonymous && !name.includes("{{")
        : each.name.startsWith(`${name}/`),
    ) ||
    (!predates(state.featureLevel, "shared-paths") &&
      request.kind === "move" &&
      covered.some((outer) => hasFilesOf(outer, each)));
  const all = records.filter((each) => covered.includes(each) || isInside(each));
  const rest = replacesData({ request }) ? records.filter((each) => !all.includes(each)) : [];
  const scope = {
    source: record.node,
    volumes: [...volumesOf(state, all, true), ...volumesOf(state, rest, false)],
  };
  if (request.kind === "restore")
    return { ...scope, dataAtMs: Math.max(0, request.dateMs - state.dateOffsetMs) };
  if (request.kind !== "recover") return scope;
  const kept = covered.flatMap((each) => keptFor(state, request, each) ?? []);
  return { ...scope, generation: request.generation, dataAtMs: kept[0]?.atMs ?? 0 };
}

export function volumesOf(
  state: DataState,
  records: readonly VolumeRecord[],
  covered: boolean,
): DataOperation["volumes"] {
  return partsOf(state, records).map((each) => Object.assign({ isCovered: covered }, each));
}

function keptFor(
  state: DataState,
  { node, generation }: Pick<KeptData, "node" | "generation">,
  record: VolumeRecord,
): KeptData | undefined {
  return keptOf(state, record).find(
    (row) => row.node === node && row.generation === generation && !row.isPartial,
  );
}

/** Whether the operation has data for a record of the dataset around `named`. */
function isCovered(
  state: DataState,
  request: OnVolume,
  named: VolumeRecord,
  record: VolumeRecord,
): boolean {
  switch (request.kind) {
    case "move":
      if (request.isMirrored !== undefined)
        return mirrorChange(state, record) === request.isMirrored;
      return record.isUsed || record.cause !== undefined;
    case "copy":
      if (wantsCopies(state, named)) return record.isUsed && wantsCopies(state, record);
      return record.isUsed && (record === named || !isHostFolder(state, record));
    case "backup":
      if (request.omitsPaths && impliedSettings(state, record).length > 0) return false;
      return wantsBackup(state, record, request.target);
    case "recover":
      return keptFor(state, request, record) !== undefined;
    case "restore":
      return [request, ...request.others].some(
        ({ volume, slot }) => volume === record.name && slot === record.slot,
      );
  }
}

export function refusalOf(state: DataState, operation: DataOperation): Fault | null {
  const { request, volumes } = operation;
  const records = recordsOf(state, operation);
  const busy = operationsOn(state, volumes).find((each) => {
    // Only other data can end an install that never succeeds.
    if (!isOpen(each) || (isRescue(operation) && each.phase === "install")) return false;
    if (request.kind === "copy" && !takesTurn(each)) return false;
    return replacesData(each) || each.request.kind === "delete";
  });
  if (busy !== undefined) return inProgress(busy);
  const lent = volumes.find(({ job }) => openTakeOver(state, job) !== undefined);
  if (lent !== undefined)
    return fault("conflict", `${lent.name} is being taken over from Compose`, "Try again later.");
  if (!("volume" in request)) return null;
  if (!volumes.some((each) => each.isCovered))
    return fault(
      "not-found",
      `There is no data of ${request.volume} for this ${request.kind}`,
      "`orch volume ls` shows what the nodes have.",
    );
  const partial = records.find(({ isPartial }) => isPartial && !isRescue(operation));
  if (partial !== undefined)
    return fault(
      "conflict",
      `The volume ${partial.name} is incomplete`,
      `Run \`orch volume recover ${partial.name}\`.`,
    );
  const ofNode = volumes.find(({ parts }) =>
    parts.some((part) => part.kind === "volume" && part.name.includes("{{")),
  );
  if (ofNode !== undefined)
    return fault(
      "invalid",
      `The name of the volume ${ofNode.name} depends on its node or task`,
      "Use a name with no template but {{.Task.Slot}}.",
    );
  if (request.kind !== "move" || request.isMirrored !== undefined) return null;
  const set = switchedSet(operation);
  const outside = records.find(({ mirrorSet }) => mirrorSet !== set);
  if (set !== undefined && outside !== undefined)
    return fault(
      "conflict",
      `The services of ${request.volume} also use ${outside.name}, which is not in its mirror yet`,
      "`orch status` says what that waits for.",
    );
  const paths = pathsToName(state, records).flatMap(
    (each) => (each.name !== request.volume && pathOf(each)) || [],
  );
  const unnamed = paths.filter((path) => !request.paths.includes(path));
  return unnamed.length === 0 ? null : folderFault(request.volume, paths);
}

function folderFault(volume: string, paths: readonly string[]): Fault {
  const message = `The services of ${volume} write to ${paths.join(" and ")}, and such folders of the machine move only if you name them`;
  const hint = `Run \`orch volume move ${volume} NODE ${paths.map((path) => `--with ${path}`).join(" ")}\`.`;
  return fault("conflict", message, hint, { paths });
}

/** Queues one of many operations. One that cannot begin is recorded as failed, so that it shows. */
export function queueOrFail(
  tables: Tables,
  asked: Asked,
  scope: Scope,
  known: Fault | null,
  change: Change,
): void {
  const operation = newOperation(tables, asked, scope, change);
  const refusal = refusalOf(tables.data, operation) ?? known;
  if (refusal === null) queue(tables, operation, change);
  else endOperation(tables, operation, refusal, change);
}

/** Records a failed backup of each gap, so that the user's request does not count as complete. */
export function failGaps(
  tables: Tables,
  { records, jobs }: { readonly records: Iterable<VolumeRecord>; readonly jobs: readonly Job[] },
  target: string,
  change: Change,
): void {
  for (const path of jobs.flatMap((job) => globalPaths(tables.data, job, "backup"))) {
    const request = { kind: "backup", volume: path.name, slot: path.slot, target } as const;
    const scope = { source: null, volumes: [{ ...path, parts: [], isCovered: true }] };
    const operation = newOperation(tables, { request, isScheduled: false }, scope, change);
    endOperation(tables, operation, globalFault(path, target), change);
  }
  for (const record of records) {
    const failure = gapFault(tables.data, record, target);
    if (failure === null) continue;
    const request = { kind: "backup", volume: record.name, slot: record.slot, target } as const;
    const scope = { source: record.node, volumes: volumesOf(tables.data, [record], true) };
    queueOrFail(tables, { request, isScheduled: false }, scope, failure, change);
  }
}

/** Queues a move for all data of a node that is not on its way yet. */
export function evacuate(tables: Tables, node: NodeId, change: Change): void {
  const state = tables.data;
  const used = state.volumes
    .where(nodeOfVolume, node)
    .filter((each) => each.isUsed && !isAbandoned(state, each));
  for (const [record, { records }] of datasetsOf(state, used)) {
    if (operationsOn(state, records).some((each) => isOpen(each) && replacesData(each))) continue;
    const request = {
      kind: "move",
      volume: record.name,
      slot: record.slot,
      node: null,
      paths: [],
    } as const;
    const paths = pathsToName(state, movedWith(state, record)).flatMap(
      (each) => pathOf(each) ?? [],
    );
    const known = paths.length === 0 ? null : folderFault(record.name, paths);
    queueOrFail(
      tables,
      { request, isScheduled: false },
      scopeAround(state, request, record),
      known,
      change,
    );
  }
}

/** Called when a drain ends. Its moves that have not stopped a service yet are no longer wanted. */
export function endEvacuation(tables: Tables, node: NodeId, change: Change): void {
  for (const operation of openOperations(tables.data, node)) {
    const { request, source, phase } = operation;
    const isEarly = phase === "queued" || phase === "precopy";
    if (request.kind === "move" && request.node === null && source === node && isEarly)
      endOperation(tables, operation, "cancelled", change);
  }
}

export function applyDataCancel(
  tables: Tables,
  { operation: id }: CommandOf<"data-cancel">,
  change: Change,
): Outcome {
  const operation = tables.dataOperations.rows.get(id);
  if (operation === undefined || !isOpen(operation)) return UNCHANGED;
  if (operation.phase === "install" || operation.phase === "remove") {
    const hint =
      "Wait for its end. If its node is gone for good, remove the node or run `orch volume recover`.";
    return refused(
      fault(
        "conflict",
        `The ${operation.request.kind} is in its last step, and cannot be undone`,
        hint,
      ),
    );
  }
  endOperation(tables, operation, "cancelled", change);
  return CHANGED;
}

export function noSuchTarget(tables: Tables, target: string): Outcome {
  const hint = didYouMean(target, tables.backupTargets.rows.keys(), "orch backup ls");
  return refused(fault("not-found", `There is no backup target "${target}"`, hint, { target }));
}
