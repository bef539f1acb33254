import { isOpen, replacesData, keptKey, operationsOn } from "../../data/records.ts";
import { inProgress, isHeld, mayBegin } from "../../data/verdict.ts";
import { isTied } from "../../data/ties.ts";
import { nodeOfKept } from "../../data/kept.ts";
import { dropCapture, inheritKept, noteForgotten, outdateForgotten } from "./kept-data.ts";
import { type Fault, fault } from "../../../lib/errors.ts";
import { didYouMean } from "../../../lib/suggest.ts";
import type { CommandOf } from "../../command.ts";
import { type NodeId, nodeId } from "../../ids.ts";
import { dataOfTask, nameOfVolume, nodeOfVolume } from "../../indexes.ts";
import type { NodeRecord } from "../../nodes/node-record.ts";
import { heirOf, withSameEngineId } from "../../data/heir.ts";
import { CHANGED, type Outcome, refused, UNCHANGED } from "../../outcome.ts";
import type { JobSpec, ServiceSpec } from "../../spec.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import { isTerminal, type Task } from "../../tasks/task.ts";
import {
  type DataMount,
  dataMounts,
  allDataNames,
  anonymousName,
  dataSlot,
  holdsVolume,
  recordOf,
  usesData,
  type VolumeRecord,
  volumeKey,
} from "../../tasks/volume.ts";
import { ignoreVolume, outdateFound, setFoundAside } from "./found-volumes.ts";
import { ownerOf } from "../../services/owner.ts";
import { isJobHeld } from "../../job-snapshots/snapshots.ts";
import { predates } from "../../replay-rules.ts";
import { keptIn, lacksData, setOf, setsOfParts, setsOn } from "../../data/mirror-sets.ts";
import { changeSetOwner } from "./mirror-owner.ts";

/**
 * Returns the record of data that the slot has on another node, or null if the node may run the
 * slot's task. A task never starts without the data that its slot already has.
 */
export function dataElsewhere(
  tables: Tables,
  job: string,
  service: ServiceSpec,
  slot: number,
  node: NodeId,
): VolumeRecord | null {
  for (const mount of dataMounts(job, service)) {
    const record = recordOf((key) => tables.volumes.rows.get(key), mount, slot);
    if (record !== undefined && record.node !== node) return record;
  }
  const anonymous = tables.volumes.rows.get(volumeKey(anonymousName(job, service.name), slot));
  return anonymous && anonymous.node !== node && isTied(tables.data, anonymous) ? anonymous : null;
}

/** Whether the slot's data is on the node and not held, or may begin there. */
export function mayUseData(
  tables: Tables,
  { job, spec, slot }: Pick<Task, "job" | "spec" | "slot">,
  node: NodeId,
): boolean {
  if (tables.volumes.rows.size === 0 && spec.volumes.length === 0) return true;
  const state = tables.data;
  if (isJobHeld(state, job)) return false;
  const anonymous = state.volumes.get(volumeKey(anonymousName(job, spec.name), slot));
  if (
    dataElsewhere(tables, job, spec, slot, node) !== null ||
    (anonymous && isHeld(state, anonymous))
  )
    return false;
  return dataMounts(job, spec).every((mount) => {
    const record = recordOf((key) => state.volumes.get(key), mount, slot);
    return record === undefined
      ? mayBegin(state, { name: mount.name, slot }, node)
      : !isHeld(state, record);
  });
}

/** Returns the engine's names of the volumes in which the slot has data. */
export function usedVolumes(
  tables: Tables,
  job: string,
  service: ServiceSpec,
  slot: number,
): readonly string[] {
  const isUsed = (mount: DataMount): boolean =>
    recordOf((key) => tables.volumes.rows.get(key), mount, slot)?.isUsed === true;
  return dataMounts(job, service)
    .filter((mount) => !mount.isPath && isUsed(mount))
    .map(({ name }) => name);
}

/** Records where a newly placed task has its data. Existing records stay as they are. */
export function recordData(tables: Tables, task: Task, change: Change): void {
  if (task.node === null) return;
  const node = tables.nodes.rows.get(task.node);
  if (node === undefined) return;
  for (const mount of dataMounts(task.job, task.spec)) {
    if (recordOf((key) => tables.volumes.rows.get(key), mount, task.slot) !== undefined) continue;
    const job = ownerOf(task.job, task.spec);
    const data = { name: mount.name, slot: dataSlot(mount, task.slot), job };
    const record = newRecord(data, node, change);
    const mirrorSet = setOfMount(task, mount);
    if (mirrorSet !== undefined) tables.putVolume({ ...record, mirrorSet }, change, null);
    else if (holdsVolume(node, mount.name)) {
      const message = `the volume ${mount.name} was found on ${node.name}`;
      tables.putVolume({ ...record, cause: "found" }, change, message);
    } else tables.putVolume(record, change, null);
  }
}

function setOfMount({ job, spec, mirrored = [] }: Task, { name }: DataMount): string | undefined {
  return mirrored.find(({ target }) => {
    const volumes = spec.volumes.filter((mount) => mount.target === target);
    return dataMounts(job, { ...spec, volumes })[0]?.name === name;
  })?.set;
}

/** Returns the record for data on a node that no task has used yet. */
export function newRecord(
  data: Pick<VolumeRecord, "name" | "slot" | "job">,
  { id, name, engineId }: NodeRecord,
  { timeMs, index }: Change,
): VolumeRecord {
  const times = { createdAtMs: timeMs, modifiedIndex: index };
  return { ...data, node: id, nodeName: name, engineId, isUsed: false, ...times };
}

/**
 * Restores a job's records from a backup. The machines are new nodes now, so the node with the data
 * is found by its engine id. If a machine has not joined yet, its tasks wait for it.
 */
export function restoreData(
  tables: Tables,
  job: JobSpec,
  records: readonly VolumeRecord[],
  change: Change,
): void {
  const names = allDataNames(job);
  for (const {
    backups: _backups,
    pauseMs: _pauseMs,
    folders: _folders,
    lineage: _lineage,
    ...old
  } of records) {
    if (!names.has(old.name) || tables.volumes.rows.has(volumeKey(old.name, old.slot))) continue;
    const record = { ...old, createdAtMs: change.timeMs, modifiedIndex: change.index };
    const alike = [...tables.nodes.rows.values()].filter(
      ({ engineId }) => engineId !== null && engineId === old.engineId,
    );
    const heir = alike.find(({ name }) => alike.length === 1 || name === old.nodeName);
    // The set may have gone to another node since the backup.
    const owner = tables.nodes.rows.get(setOf(tables.data, old)?.owner ?? old.node);
    if (owner !== undefined && owner.id !== old.node) {
      const { id: node, name: nodeName, engineId } = owner;
      tables.putVolume({ ...record, node, nodeName, engineId }, change, null);
    } else if (tables.nodes.rows.has(old.node) || alike.length === 0)
      tables.putVolume(record, change, null);
    else if (heir === undefined) tables.putVolume({ ...record, engineId: null }, change, null);
    else inherit(tables, record, heir, change);
  }
}

/**
 * Called when the state of a task has changed. Marks its volumes as used when it has started.
 * Removes their records if it ended without a start, because there is no data then. A lost task may
 * have started unobserved, so its slot stays on the node, but the next task may create the data.
 */
export function updateData(tables: Tables, task: Task, change: Change): void {
  const isLost = task.state === "lost" || task.state === "orphaned";
  const countsAsStarted = predates(tables.cluster.featureLevel, "unstarted-lost-tasks");
  const hasStarted =
    task.startedAtMs !== null || task.state === "running" || (isLost && countsAsStarted);
  // A task that waits for its dependencies cannot start without the manager.
  const mayHaveStarted = isLost && task.released !== null;
  if (!hasStarted && !isTerminal(task.state)) return;
  const hasLeft = hasStarted && isTerminal(task.state);
  for (const mount of dataMounts(task.job, task.spec)) {
    const record = tables.volumes.rows.get(volumeKey(mount.name, dataSlot(mount, task.slot)));
    if (hasLeft && !mount.isPath && record?.node === task.node) outdateFound(tables, mount.name);
    if (record === undefined || record.isUsed || record.node !== task.node) continue;
    if (hasStarted || (mayHaveStarted && record.cause === "found")) {
      tables.putVolume({ ...record, isUsed: true, modifiedIndex: change.index }, change, null);
      outdateForgotten(tables, record);
    } else if (record.cause === "relative" || record.cause === "lost") {
      continue;
    } else if (mayHaveStarted) {
      tables.putVolume({ ...record, cause: "lost", modifiedIndex: change.index }, change, null);
    } else if (userOf(tables, record) === undefined) {
      tables.removeVolume(record, change, null);
      // The engine may have made an empty volume for the task, which must not attract the next one.
      if (!mount.isPath && !mount.isExternal && record.cause !== "found")
        ignoreVolume(tables, record.node, record.name, change);
    }
  }
}

/**
 * Forgets where data is, so that the next task of its slot can start on any node, without the data.
 * The data itself stays on the machine.
 */
export function applyVolumeForget(
  tables: Tables,
  { volume, slot, ignoreFound }: CommandOf<"volume-forget">,
  change: Change,
): Outcome {
  const named = tables.volumes.rows.where(nameOfVolume, volume);
  const records = named.filter((record) => slot === null || record.slot === slot);
  if (records.length === 0) {
    // A task also waits for a found volume that has no record yet.
    const holders = [...tables.nodes.rows.values()].filter(
      (node) => holdsVolume(node, volume) && !named.some((record) => record.node === node.id),
    );
    for (const { id } of holders) ignoreVolume(tables, id, volume, change);
    if (holders.length > 0) return CHANGED;
    const names = new Set([...tables.volumes.rows.values()].flatMap(nameOfVolume));
    const message =
      named.length === 0
        ? `The cluster has no record of a volume "${volume}"`
        : `The volume "${volume}" has no slot ${slot}`;
    const hint = didYouMean(volume, names, "orch volume ls");
    return refused(fault("not-found", message, hint, { volume, slot }));
  }
  for (const record of records) {
    const busy = busyFault(tables, record);
    if (busy !== null) return refused(busy);
    const task = userOf(tables, record);
    if (task === undefined) continue;
    const message = `Task ${task.id} of ${task.job}.${task.service} is using the volume "${volume}"`;
    const hint = slotHint(tables, named, records.length > 1) ?? stopHint(task);
    return refused(fault("conflict", message, hint, { volume, task: task.id }));
  }
  if (ignoreFound && records[0]) setFoundAside(tables, records[0]);
  for (const record of records) {
    const message = `the volume ${record.name} of slot ${record.slot} on ${record.nodeName} was forgotten`;
    forgetRecord(tables, record, message, change);
  }
  return CHANGED;
}

/** Removes the record, and leaves its data on the node. `message` is that of the event. */
export function forgetRecord(
  tables: Tables,
  record: VolumeRecord,
  message: string,
  change: Change,
): void {
  tables.removeVolume(record, change, message);
  noteForgotten(tables, record, change);
  ignoreVolume(tables, record.node, record.name, change);
}

/** Returns why a user cannot change the record now. */
export function busyFault(tables: Tables, record: VolumeRecord): Fault | null {
  const busy = operationsOn(tables.data, [record]).find(
    (each) => isOpen(each) && (replacesData(each) || each.request.kind === "delete"),
  );
  return busy === undefined ? null : inProgress(busy);
}

/** Points to the replica whose data is lost, because the others need not stop. */
function slotHint(
  tables: Tables,
  records: readonly VolumeRecord[],
  isVague: boolean,
): string | null {
  const lost = records.find((record) => {
    if (userOf(tables, record) !== undefined) return false;
    const node = tables.nodes.rows.get(record.node);
    return node?.liveness !== "ready" || node.leaving || lacksData(node, record);
  });
  if (lost !== undefined)
    return `To give up only the data on ${lost.nodeName}, run \`orch volume forget ${lost.name} --slot ${lost.slot}\`.`;
  return isVague ? "Choose one replica with `--slot N`. `orch volume ls` shows them." : null;
}

/** Says how to get a task off its data. */
export function stopHint({ job, service, desired }: Task): string {
  if (desired === "stopped") return "It is stopping. Try again when it has ended.";
  return `If the whole service may be down meanwhile, run \`orch stop ${job}.${service}\`, try again, and then run \`orch start ${job}.${service}\`.`;
}

/** A later volume of this name attracts tasks again, because a user may have restored the data. */
export function applyVolumeGone(
  tables: Tables,
  { volume, slot, node }: CommandOf<"volume-gone">,
  change: Change,
): Outcome {
  const record = tables.volumes.rows.get(volumeKey(volume, slot));
  if (record?.node !== node || userOf(tables, record) !== undefined) return UNCHANGED;
  // The engine's volume of that name had only the files from before the mirror.
  if (record.mirrorSet !== undefined) return UNCHANGED;
  const message = `the volume ${volume} of slot ${slot} on ${record.nodeName} was removed`;
  dropCapture(tables, record, change);
  tables.removeVolume(record, change, message);
  return CHANGED;
}

/** Returns the task that uses the data now, if there is one. */
export function userOf(tables: Tables, record: VolumeRecord): Task | undefined {
  return tables.tasks.all
    .where(dataOfTask, record.name)
    .find((task) => task.node === record.node && usesData(task, record));
}

/**
 * Moves the records of removed nodes to this node if it is the same machine and has joined again.
 * The engine id identifies the machine.
 */
export function adoptData(tables: Tables, node: NodeRecord, change: Change): void {
  if (node.engineId === null) return;
  for (const id of tables.keptData.rows.terms(nodeOfKept).toSorted().map(nodeId))
    if (!tables.nodes.rows.has(id)) inheritKeptAndSets(tables, id, node, change);
  for (const record of tables.volumes.rows.values()) {
    if (record.engineId !== node.engineId || tables.nodes.rows.has(record.node)) continue;
    inherit(tables, record, node, change);
  }
}

/** A set may have no record left that would bring it along. */
function inheritKeptAndSets(tables: Tables, id: NodeId, heir: NodeRecord, change: Change): void {
  inheritKept(tables, id, heir);
  for (const set of setsOn(tables.data, id))
    if (set.owner === id && keptIn(tables.data, set.id).some(({ node }) => node === heir.id))
      changeSetOwner(tables, set, heir.id, change);
}

function inherit(tables: Tables, record: VolumeRecord, node: NodeRecord, change: Change): void {
  const moved = { node: node.id, nodeName: node.name, modifiedIndex: change.index };
  const message = `the volume ${record.name} of slot ${record.slot} is on ${node.name}, whose machine was the node ${record.nodeName} before`;
  tables.putVolume({ ...record, ...moved }, change, message);
  const set = setOf(tables.data, record);
  if (set?.owner === record.node) changeSetOwner(tables, set, node.id, change);
}

/** Called before a node is removed. Its heir takes over the records. */
export function releaseEngineId(tables: Tables, node: NodeRecord, change: Change): void {
  const others = withSameEngineId(tables.nodes.rows.values(), node);
  const heir = heirOf(tables.data, node);
  if (heir !== undefined) inheritKeptAndSets(tables, node.id, heir, change);
  // What is in a set goes to its mirror.
  for (const row of tables.keptData.rows.where(nodeOfKept, node.id))
    if ((others.length > 0 || node.engineId === null) && setsOfParts(row).length === 0)
      tables.keptData.remove(keptKey(row));
  for (const record of tables.volumes.rows.where(nodeOfVolume, node.id)) {
    if (heir !== undefined) {
      inherit(tables, record, heir, change);
      continue;
    }
    const engineId = others.length === 0 ? node.engineId : null;
    const last = { engineId, nodeName: node.name, modifiedIndex: change.index };
    tables.putVolume({ ...record, ...last }, change, null);
  }
}
