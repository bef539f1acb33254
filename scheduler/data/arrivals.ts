import type { Millis } from "../../lib/millis.ts";
import type { ClusterState } from "../../state/cluster.ts";
import { type Dataset, datasetsOf } from "../../state/data/dataset.ts";
import { recordsOf } from "../../state/data/orders.ts";
import { isOpen, replacesData, openOperations, operationsOn } from "../../state/data/records.ts";
import { isAvailable } from "../../state/data/verdict.ts";
import type { NodeId } from "../../state/ids.ts";
import { nodeOfVolume } from "../../state/indexes.ts";
import { priorityOf } from "../../state/jobs/priority.ts";
import type { NodeRecord } from "../../state/nodes/node-record.ts";
import { recordsOfTask, type VolumeRecord } from "../../state/tasks/volume.ts";
import type { Arrival, ArrivalsOn } from "../placement/arrival.ts";
import { automaticPoints, automaticStart, recoveryPoints } from "./recovery.ts";
import { hasRoom, reservationsOf } from "./targets.ts";
import { datasetIn } from "./mirrors.ts";

/** Finds the room that moves, recoveries and mirrors need. It looks only when first asked. */
export function expectedArrivals(state: ClusterState, now: Millis): ArrivalsOn {
  let byNode: ReadonlyMap<NodeId, readonly Arrival[]> | undefined;
  return (id) => (byNode ??= Map.groupBy(arrivals(state, now), ({ node }) => node)).get(id) ?? [];
}

function* arrivals(state: ClusterState, now: Millis): Iterable<Arrival & { node: NodeId }> {
  for (const [record, dataset] of datasetsOf(state, unsettledRecords(state))) {
    const planned = plannedNode(state, record, dataset, now);
    const node = planned ?? recoveryPoints(state, dataset).find(({ isUsable }) => isUsable)?.node;
    if (node === undefined || dataset.tasks.some((task) => task.node === node)) continue;
    if (!hasRoom(state, dataset, node)) continue;
    yield { ...demandOf(dataset), node, isPlanned: planned !== undefined };
  }
  for (const set of state.mirrorSets.values())
    if (set.isMounted && set.mirror !== null)
      yield { ...demandOf(datasetIn(state, set)), node: set.mirror.node, isPlanned: false };
}

function demandOf(dataset: Dataset): Omit<Arrival, "isPlanned"> {
  const priority = Math.max(...dataset.services.map(({ service }) => priorityOf(service)));
  return { reservations: reservationsOf(dataset), priority };
}

/** Yields the data that is on a lost node, is on its way, or has arrived before its tasks. */
function* unsettledRecords(state: ClusterState): Iterable<VolumeRecord> {
  for (const { id } of state.nodes.where(livenessOf, "down"))
    yield* state.volumes.where(nodeOfVolume, id);
  for (const operation of openOperations(state))
    if (replacesData(operation) && operation.phase !== "queued") yield* recordsOf(state, operation);
  for (const task of state.pendingTasks.values()) {
    const code = typeof task.message === "string" ? null : task.message.code;
    if (code === "data-held" || code === "data-elsewhere")
      yield* recordsOfTask((key) => state.volumes.get(key), task);
  }
}

function livenessOf({ liveness }: NodeRecord): readonly string[] {
  return [liveness];
}

function plannedNode(
  state: ClusterState,
  record: VolumeRecord,
  dataset: Dataset,
  now: Millis,
): NodeId | undefined {
  const replacement = operationsOn(state, [record]).filter(isOpen).findLast(replacesData);
  if (replacement?.targets[0] !== undefined) return replacement.targets[0];
  if (isAvailable(state, record)) return record.node;
  const start = automaticStart(state, dataset);
  if (typeof start === "string") return undefined;
  return automaticPoints(state, dataset, Math.max(start, now))[0]?.node;
}
