import type { DataOf } from "../schemas/data-of.ts";
import { type nodeFactsSchema, nodeRecordSchema } from "../schemas/nodes/node.ts";
import type { NodeId } from "../ids.ts";
import { raftIdSchema } from "../schemas/ids.ts";
import { plainRows, type TableDescriptor } from "../collections/table.ts";

/** What a node tells the cluster about itself when it joins, and each time its session opens. */
export interface NodeFacts extends DataOf<typeof nodeFactsSchema> {}

/** A member of the cluster, in the replicated state. */
export interface NodeRecord extends DataOf<typeof nodeRecordSchema> {}

export const NODES: TableDescriptor<NodeId, NodeRecord> = {
  name: "nodes",
  keyOf: ({ id }) => id,
  format: plainRows<NodeRecord>(nodeRecordSchema),
  hashedText: JSON.stringify,
};

/** The former raft ids of nodes that were removed, or that joined again and got a new one. */
export const RETIRED_RAFT_IDS: TableDescriptor<number, number> = {
  name: "retiredRaftIds",
  keyOf: (id) => id,
  format: plainRows(raftIdSchema),
  hashedText: String,
};

/** The datacenter of a node whose settings name none. */
export const DEFAULT_DATACENTER = "dc1";

/**
 * Whether a node had the name `wanted` in its own settings. The cluster may have added a number to
 * make the name unique, and a user may have renamed the node since.
 */
export function isOwnName(
  { name, declaredName = name }: Pick<NodeRecord, "name" | "declaredName">,
  wanted: string,
): boolean {
  return declaredName === wanted;
}

/**
 * Whether the loss of this node counts towards the mass-failure hold. Only nodes that may run tasks
 * and were not told to leave count.
 */
export function isCounted({ mayWork, leaving }: NodeRecord): boolean {
  return mayWork && !leaving;
}

/** Whether the node's tasks should move to other nodes, because it is drained or leaves. */
export function isEmptying({ availability, leaving }: NodeRecord): boolean {
  return leaving || availability === "draining";
}

export type DiskPressure = NonNullable<NodeFacts["diskPressure"]>;

const DISKS = { engine: "Docker engine", data: "data folder" } as const;
const LACKS = { bytes: "little free space", inodes: "few free inodes" } as const;

/**
 * Says that the disk pressure of a node has begun or ended. `node`: how the message refers to the
 * node.
 */
export function describePressure(node: string, pressure: DiskPressure | null): string {
  if (pressure === null) return `${node} has no disk pressure any more`;
  return `${node} has disk pressure, because the disk of its ${DISKS[pressure.disk]} has ${LACKS[pressure.lacks]}`;
}
