import { isTied } from "../data/protection.ts";
import { isOpen, isTakeover, operationsOn } from "../data/records.ts";
import { same } from "../equal.ts";
import type { NodeId } from "../ids.ts";
import { isEmptying } from "../nodes/node-record.ts";
import type { Change, Tables } from "../tables/tables.ts";
import type { Task } from "../tasks/task.ts";
import { anonymousName, volumeKey, type VolumeRecord } from "../tasks/volume.ts";
import { newRecord } from "./volumes.ts";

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
  const record =
    node === null || tables.volumes.rows.size === 0 ? undefined : recordOf(tables, slot);
  if (record?.anonymous === undefined) return {};
  return { volumesSinceMs: record.node === node ? record.anonymous.sinceMs : change.timeMs };
}

/** Called when a task has changed. A task on trial may still fail, so its volumes do not count. */
export function followAnonymous(tables: Tables, task: Task, change: Change): void {
  const { job, service, slot, anonymous: targets, spec } = task;
  if (targets === undefined || task.trial !== undefined || spec.type !== "service") return;
  const node = task.node === null ? undefined : tables.nodes.rows.get(task.node);
  if (node === undefined || task.desired === "stopped" || task.state !== "running") return;
  const old = recordOf(tables, task);
  if (
    old !== undefined &&
    operationsOn(tables.data, [old]).some((each) => isOpen(each) && isTakeover(each))
  )
    return;
  if (targets.length === 0) return old && tables.removeVolume(old, change, null);
  const sinceMs =
    task.volumesSinceMs ?? tables.serviceRecords.of(job, service)?.volumesSinceMs ?? 0;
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
  const record = isSame
    ? old
    : newRecord({ name: anonymousName(job, service), slot, job }, node, change);
  tables.putVolume(
    { ...record, isUsed: true, anonymous, modifiedIndex: change.index },
    change,
    null,
  );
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
