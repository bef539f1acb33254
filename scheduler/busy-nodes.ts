import type { NodeId } from "../state/ids.ts";
import type { NodeRecord } from "../state/node-record.ts";

/** What a node measures about its whole machine. */
export interface MeasuredUse {
  readonly memoryMib: number;
  /** The load average of the last minute, in thousandths. */
  readonly load1Milli: number;
}

/**
 * The resource that each busy node lacks. A node without free memory gets new tasks only if no
 * other node fits. A node with busy processors still gets its share of a service's replicas,
 * because a slow replica is better than all replicas on one machine.
 */
export type BusyNodes = ReadonlyMap<NodeId, "memory" | "cpu">;

/** A node is busy if it uses this share of its memory. Above it, the kernel may end programs. */
const MEMORY_PERCENT = 90;
/** A node is busy if this many programs wait for each processor. */
const LOAD_PER_CPU = 4;

/**
 * Returns the nodes that are almost out of memory or CPU. Reservations do not show this, because
 * most services reserve nothing.
 */
export function busyNodes(
  nodes: Iterable<NodeRecord>,
  useOf: (node: NodeId) => MeasuredUse | null,
): BusyNodes {
  const busy = new Map<NodeId, "memory" | "cpu">();
  for (const { id, resources } of nodes) {
    const use = useOf(id);
    if (use === null) continue;
    if (use.memoryMib * 100 >= resources.memoryMib * MEMORY_PERCENT) busy.set(id, "memory");
    else if (use.load1Milli >= resources.cpuMilli * LOAD_PER_CPU) busy.set(id, "cpu");
  }
  return busy;
}
