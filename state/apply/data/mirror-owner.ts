import { present } from "../../../lib/assert.ts";
import { keptIn, operationsIn, recordsIn, setsOfTask } from "../../data/mirror-sets.ts";
import { keptKey, type MirrorSet } from "../../data/records.ts";
import type { NodeId } from "../../ids.ts";
import { blank, type Change, type Tables } from "../../tables/tables.ts";
import { stopTask } from "../stop-task.ts";
import { referencesOf } from "../../schemas/services/sidecar.ts";
import type { Task } from "../../tasks/task.ts";

/* Makes mirror sets, and gives them another owner. */

/** Its owner formats an image when it gets the order. */
export function createSet(tables: Tables, job: string, owner: NodeId, change: Change): string {
  // With the time in it, no cluster that is restored on the same machines has the id again.
  const id = [change.timeMs, change.index, tables.mirrorSets.rows.size]
    .map((each) => each.toString(36))
    .join("-");
  const terms = { epoch: 1, wholeEpoch: 0, isMounted: false };
  const set = { id, job, owner, mirror: null, former: [], changedAtMs: change.timeMs };
  putSet(tables, { ...set, ...terms }, change, null);
  return id;
}

/** `message` is that of the event, or null if the change needs none. */
export function putSet(
  tables: Tables,
  set: MirrorSet,
  change: Change,
  message: string | null,
): void {
  const { job, owner } = set;
  // A removed node never reports that it has deleted its image.
  tables.mirrorSets.put({ ...set, former: set.former.filter((id) => tables.nodes.rows.has(id)) });
  for (const each of [set, ...recordsIn(tables.data, set.id)]) tables.jobChanges.add(each.job);
  if (message !== null) change.events.push({ ...blank(change, "job"), job, node: owner, message });
}

export function withoutMirror(set: MirrorSet): MirrorSet {
  if (set.mirror === null) return set;
  return { ...set, mirror: null, former: [...set.former, set.mirror.node] };
}

export function nameOf({ nodes }: Tables, node: NodeId): string {
  return nodes.rows.get(node)?.name ?? "a removed node";
}

/**
 * Gives the set and all that is in it to a node with a whole image. The old owner's image has every
 * confirmed write too, until the log says that the new owner has mounted its own. So it becomes the
 * mirror, and takes the set back if the new owner fails before that.
 */
export function changeSetOwner(tables: Tables, set: MirrorSet, id: NodeId, change: Change): void {
  const [{ owner: old, lastMirror: _lastMirror, ...rest }, state] = [set, tables.data];
  const { name, engineId } = present(state.nodes.get(id), "the new owner is a member");
  const standby = { node: old, isCurrent: true, isDismissed: false };
  const next = {
    ...rest,
    epoch: set.epoch + 1,
    isMounted: false,
    owner: id,
    mirror: set.mirror?.node === id ? standby : set.mirror,
    former: set.former.filter((each) => each !== id),
    changedAtMs: change.timeMs,
  };
  putSet(tables, next, change, `the mirrored data goes from ${nameOf(tables, old)} to ${name}`);
  stopUsers(tables, set, "its mirrored data has gone to another node", change);
  const holder = { node: id, nodeName: name, engineId };
  for (const record of recordsIn(state, set.id))
    tables.putVolume({ ...record, ...holder, modifiedIndex: change.index }, change, null);
  for (const row of keptIn(state, set.id)) {
    tables.keptData.remove(keptKey(row));
    tables.keptData.put({ ...row, ...holder });
  }
  for (const operation of operationsIn(state, set.id)) {
    if (operation.phase === "remove") tables.dataOperations.put({ ...operation, source: id });
    else if (operation.volumes.some(({ into }) => into === set.id))
      tables.dataOperations.put({ ...operation, targets: [id] });
  }
}

/** A container keeps the mount with which it has started, so only a new one reaches the data. */
export function stopUsers(tables: Tables, { id }: MirrorSet, why: string, change: Change): void {
  const users = new Set(tables.tasks.all.where(setsOfTask, id));
  // The loop also visits the tasks that it adds.
  for (const user of users) {
    stopTask(tables, { ...user, mustRestart: true }, why, change);
    for (const task of tables.data.tasksOfJob(user.job))
      if (task.node === user.node && takesVolumesOf(task, user)) users.add(task);
  }
}

function takesVolumesOf({ spec }: Task, { service }: Task): boolean {
  return referencesOf(spec.options).some(
    ({ option, name }) => option === "volumesFrom" && name === service,
  );
}
