import { fault } from "../../../lib/errors.ts";
import type { CommandOf } from "../../command.ts";
import { mirrorOrders } from "../../data/mirror-orders.ts";
import { isUnused, LOST_EPOCHS, operationsIn, switchOf } from "../../data/mirror-sets.ts";
import type { DataResult, MirrorSet } from "../../data/records.ts";
import type { NodeId } from "../../ids.ts";
import { CHANGED, type Outcome, UNCHANGED } from "../../outcome.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import { changeSetOwner, nameOf, putSet, stopUsers, withoutMirror } from "./mirror-owner.ts";
import { endOperation } from "./steps.ts";
import { restartReaders } from "./mirrored-mounts.ts";

/* Applies the manager's decisions about mirror sets, and the reports of their nodes. */

export function applyMirrorStep(
  tables: Tables,
  { set: id, epoch, step }: CommandOf<"mirror-step">,
  change: Change,
): Outcome {
  const set = tables.mirrorSets.rows.get(id);
  if (set?.epoch !== epoch) return UNCHANGED;
  const { mirror, owner, isMounted } = set;
  if (step.kind === "retire") return retire(tables, set, change);
  if (step.kind === "recruit") {
    const { node } = step;
    // The new mirror's image is overwritten, so the owner must have proved its own.
    if (!isMounted || mirror !== null || node === owner || !tables.nodes.rows.has(node))
      return UNCHANGED;
    const next = { node, isCurrent: false, isDismissed: false };
    const former = set.former.filter((each) => each !== node);
    putSet(tables, { ...set, epoch: epoch + 1, mirror: next, former }, change, null);
  } else if (mirror === null) return UNCHANGED;
  else if (step.kind === "dismiss")
    putSet(tables, { ...set, mirror: { ...mirror, isDismissed: true } }, change, null);
  else if (!mirror.isCurrent || !tables.nodes.rows.has(mirror.node)) return UNCHANGED;
  else {
    endOperations(tables, set, change);
    changeSetOwner(tables, set, mirror.node, change);
  }
  return CHANGED;
}

/** An install or a deletion goes on with the new owner. All other work begins again. */
function endOperations(tables: Tables, set: MirrorSet, change: Change): void {
  const message = `Node ${nameOf(tables, set.owner)} has lost the mirrored data, so its mirror takes over`;
  for (const { id } of operationsIn(tables.data, set.id)) {
    // The nodes of a snapshot end together.
    const operation = operationsIn(tables.data, set.id).find((each) => each.id === id);
    if (operation !== undefined && operation.phase !== "install" && operation.phase !== "remove")
      endOperation(tables, operation, fault("unreachable", message, "Try again."), change);
  }
}

function retire(tables: Tables, set: MirrorSet, change: Change): Outcome {
  if (!set.isRetired && !isUnused(tables.data, set)) return UNCHANGED;
  const holders = [...withoutMirror(set).former, ...(set.isRetired ? [] : [set.owner])];
  const former = holders.filter((node) => tables.nodes.rows.has(node));
  const ended = { epoch: set.epoch + 1, isMounted: false, mirror: null, isRetired: true } as const;
  if (former.length === 0) tables.mirrorSets.remove(set.id);
  else putSet(tables, { ...set, ...ended, former }, change, null);
  return CHANGED;
}

/** Null unless the result is about a mirror set. It is skipped if its order no longer stands. */
export function applyMirrorResult(
  tables: Tables,
  { node, order: id, result }: CommandOf<"data-result">,
  change: Change,
): Outcome | null {
  if (result.mirror === undefined) return null;
  const order = mirrorOrders(tables.data, node).find((each) => each.id === id);
  const set = order && tables.mirrorSets.rows.get(order.operation);
  if (order === undefined || set === undefined) return UNCHANGED;
  const before = tables.mirrorSets.changes;
  if (order.role === "owner") followOwner(tables, set, result, change);
  else if (order.role === "mirror" && result.mirror === "image-lost")
    dropMirror(tables, set, result, change);
  else if (order.role === "delete" && result.mirror === "deleted")
    putSet(tables, { ...set, former: set.former.filter((each) => each !== node) }, change, null);
  return tables.mirrorSets.changes === before ? UNCHANGED : CHANGED;
}

function followOwner(tables: Tables, set: MirrorSet, result: DataResult, change: Change): void {
  const { trouble: _trouble, lastMirror: _lastMirror, ...sound } = set;
  const [{ epoch, mirror, owner }, changedAtMs] = [set, change.timeMs];
  if (result.mirror === "mounted" && !set.isMounted) {
    // The other image may differ in writes that nobody has confirmed, so it is no mirror any more.
    const terms = { epoch: epoch + 1, wholeEpoch: epoch, isMounted: true, changedAtMs };
    const message = `the mirrored data is mounted on ${nameOf(tables, owner)}`;
    const last = switchOf(tables.data, set) && mirror && { lastMirror: mirror.node };
    putSet(tables, { ...withoutMirror(sound), ...terms, ...last }, change, message);
    restartReaders(tables, owner, change);
  } else if (result.mirror === "current" && set.isMounted && mirror?.isCurrent === false) {
    const current = { mirror: { ...mirror, isCurrent: true }, wholeEpoch: epoch, changedAtMs };
    const message = `the mirror on ${nameOf(tables, mirror.node)} is current`;
    putSet(tables, { ...sound, ...current }, change, message);
  } else if (result.mirror === "link-lost" && set.isMounted) {
    dropMirror(tables, set, result, change);
  } else if (result.mirror === "mount-lost" || result.mirror === "image-lost") {
    const rest = mirror?.isCurrent === true ? sound : withoutMirror(sound);
    const lost = { epoch: epoch + 1, isMounted: false, ...(set.isMounted && { changedAtMs }) };
    const trouble = troubleOf(owner, result, change);
    const message = `${nameOf(tables, owner)} has lost the mount of the mirrored data: ${trouble.fault.message}`;
    putSet(tables, { ...rest, ...lost, trouble }, change, set.isMounted ? message : null);
    stopUsers(tables, set, "its mirrored data is no longer mounted", change);
  }
}

/** From the next epoch on, the owner confirms writes that only its own disk has. */
function dropMirror(tables: Tables, set: MirrorSet, result: DataResult, change: Change): void {
  const { mirror, lastMirror, ...rest } = set;
  if (mirror === null) return;
  const last = mirror.isCurrent ? mirror.node : lastMirror;
  const hasFailed = !mirror.isCurrent && !mirror.isDismissed;
  const next = {
    ...withoutMirror({ ...rest, mirror }),
    epoch: set.epoch + 1,
    ...(mirror.isCurrent && { changedAtMs: change.timeMs }),
    ...(last !== undefined && !(hasFailed && last === mirror.node) && { lastMirror: last }),
    ...(hasFailed && { trouble: troubleOf(mirror.node, result, change) }),
  };
  const cause = result.failure === undefined ? "" : `: ${result.failure.message}`;
  const message = `the mirror on ${nameOf(tables, mirror.node)} was dropped${cause}`;
  putSet(tables, next, change, mirror.isCurrent ? message : null);
}

function troubleOf(
  node: NodeId,
  { failure }: DataResult,
  { timeMs }: Change,
): NonNullable<MirrorSet["trouble"]> {
  return { node, fault: failure ?? fault("conflict", "The node gave no reason", ""), atMs: timeMs };
}

/**
 * Called when a cluster is recovered from one node's log. That log may lack the last epochs. So it
 * may call a dropped mirror current, and nodes would ignore its orders as outdated.
 */
export function renewEpochs(tables: Tables, change: Change): void {
  for (const set of tables.mirrorSets.rows.values())
    putSet(tables, { ...withoutMirror(set), epoch: set.epoch + 2 * LOST_EPOCHS }, change, null);
}
