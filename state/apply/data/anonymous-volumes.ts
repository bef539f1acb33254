import { partsOf } from "../../data/dataset.ts";
import { isTied } from "../../data/ties.ts";
import { IN_PLACE, isOpen, replacesData, operationsOn } from "../../data/records.ts";
import { same } from "../../equal.ts";
import type { NodeId } from "../../ids.ts";
import { isEmptying } from "../../nodes/node-record.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import { isTerminal, type Task } from "../../tasks/task.ts";
import { anonymousName, volumeKey, type VolumeRecord } from "../../tasks/volume.ts";
import { dropCapture, keptRow, noteAbandoned } from "./kept-data.ts";
import { newRecord } from "./volumes.ts";
import { predates } from "../../replay-rules.ts";

/*
 * A slot's anonymous volumes have a record that follows the slot. Their names contain the time at
 * which the slot came to its node, so a slot that returns never finds outdated ones.
 */

type Slot = Pick<Task, "job" | "service" | "slot">;

/** A service that was removed and added again begins with new volumes. */
function recordOf(tables: Tables, { job, service, slot }: Slot): VolumeRecord | undefined {
  const record = tables.volumes.rows.get(volumeKey(anonymousName(job, service), slot));
  if (record === undefined) return undefined;
  return record.createdAtMs >= (tables.serviceRecords.of(job, service)?.volumesSinceMs ?? 0)
    ? record
    : undefined;
}

/** Returns the field that names the anonymous volumes of a task which is placed on the node. */
export function volumesOn(
  tables: Tables,
  slot: Slot,
  node: NodeId | null,
  change: Change,
): Pick<Task, "volumesSinceMs"> {
  const home = node === null ? null : homeOf(tables, slot);
  return home === null ? {} : { volumesSinceMs: home.node === node ? home.sinceMs : change.timeMs };
}

/** Returns where the slot's newest anonymous volumes are. Null if it is not known to have any. */
function homeOf(
  tables: Tables,
  slot: Slot,
): { readonly node: NodeId | null; readonly sinceMs: number } | null {
  const record = tables.volumes.rows.size === 0 ? undefined : recordOf(tables, slot);
  if (record?.anonymous) return { node: record.node, sinceMs: record.anonymous.sinceMs };
  // After the record has gone, the slot's very first volumes must not come back.
  const last = tables.tasks
    .ofSlot(slot.job, slot.service, slot.slot)
    .findLast(({ anonymous, trial }) => anonymous !== undefined && trial === undefined);
  if (last?.spec.type !== "service") return null;
  const firstMs = tables.serviceRecords.of(slot.job, slot.service)?.volumesSinceMs ?? 0;
  return last.createdAtMs < firstMs
    ? null
    : { node: last.node, sinceMs: last.volumesSinceMs ?? firstMs };
}

/** Only the containers of a replicated service have a record. Undefined means no news. */
function targetsOf({ spec, anonymous, volumesSinceMs }: Task): Task["anonymous"] {
  if (spec.type === "service" && spec.image !== null) return anonymous;
  return volumesSinceMs === undefined ? undefined : [];
}

/** Called when a task has changed. A task on trial may still fail, so its volumes do not count. */
export function followAnonymous(tables: Tables, task: Task, change: Change): void {
  const { job, service, slot } = task;
  const targets = targetsOf(task);
  if (targets === undefined || task.trial !== undefined) return;
  const node = task.node === null ? undefined : tables.nodes.rows.get(task.node);
  if (node === undefined || task.desired === "stopped" || task.state !== "running") return;
  const old = recordOf(tables, task);
  if (
    old !== undefined &&
    operationsOn(tables.data, [old]).some((each) => isOpen(each) && replacesData(each))
  )
    return;
  if (targets.length === 0) return old && giveUp(tables, old, change);
  const sinceMs = sinceMsOf(tables, task);
  const isSame = old?.node === node.id && old.anonymous?.sinceMs === sinceMs;
  if (old !== undefined && !isSame && isTied(tables.data, old)) return;
  // After a failed move, the drain must not take the task away from its data.
  const anonymous = {
    service,
    targets,
    sinceMs,
    isTied: old?.anonymous?.isTied === true && isEmptying(node),
  };
  if (isSame && old.isUsed && same(old.anonymous, anonymous)) return;
  const stored = tables.volumes.rows.get(volumeKey(anonymousName(job, service), slot));
  if (stored && !isSame) {
    dropCapture(tables, stored, change);
    noteAbandoned(tables, stored, change.timeMs);
  }
  const mirrorSet = task.mirrored?.find(({ target }) => target === null)?.set;
  const record = isSame
    ? old
    : {
        ...newRecord({ name: anonymousName(job, service), slot, job }, node, change),
        ...(mirrorSet !== undefined && { mirrorSet }),
      };
  tables.putVolume(
    { ...record, isUsed: true, anonymous, modifiedIndex: change.index },
    change,
    null,
  );
}

/** The volumes stay on the disk, and a version that has them again finds them there. */
function giveUp(tables: Tables, record: VolumeRecord, change: Change): void {
  dropCapture(tables, record, change);
  tables.removeVolume(record, change, null);
  const content = { kind: "forgotten", generation: IN_PLACE, atMs: change.timeMs } as const;
  if (
    !predates(tables.cluster.featureLevel, "kept-anonymous-volumes") &&
    tables.nodes.rows.has(record.node)
  )
    for (const volume of partsOf(tables.data, [record]))
      tables.keptData.put(keptRow(tables, volume, record.node, content));
}

export function staysWithAnonymous(tables: Tables, slot: Slot): boolean {
  const record = recordOf(tables, slot);
  return record !== undefined && isTied(tables.data, record);
}

export function setTied(tables: Tables, record: VolumeRecord, tied: boolean, change: Change): void {
  const { anonymous } = record;
  if (anonymous === undefined || anonymous.isTied === tied) return;
  tables.putVolume(
    { ...record, anonymous: { ...anonymous, isTied: tied }, modifiedIndex: change.index },
    change,
    null,
  );
  tables.jobChanges.add(record.job);
}

/**
 * Lists the anonymous volumes that slots have left before feature level 5, as far as their ended
 * tasks still show them.
 */
export function listAbandoned(tables: Tables, change: Change): void {
  for (const task of tables.tasks.all.values()) {
    const [record, { node, anonymous: targets = [] }] = [recordOf(tables, task), task];
    if (!record?.anonymous || node === null || !tables.nodes.rows.has(node)) continue;
    const sinceMs = sinceMsOf(tables, task);
    // A move of the data keeps the names, and has listed what it has left.
    if (sinceMs === record.anonymous.sinceMs || targets.length === 0 || !isTerminal(task.state))
      continue;
    const { isPartial: _isPartial, ...whole } = record;
    const engineId = tables.nodes.rows.get(node)?.engineId ?? null;
    const left = { ...whole, node, engineId, anonymous: { ...record.anonymous, targets, sinceMs } };
    noteAbandoned(tables, left, task.finishedAtMs ?? change.timeMs);
  }
}

function sinceMsOf(tables: Tables, { volumesSinceMs, job, service }: Task): number {
  return volumesSinceMs ?? tables.serviceRecords.of(job, service)?.volumesSinceMs ?? 0;
}
