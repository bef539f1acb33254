import type { NodeId } from "../state/ids.ts";
import type { NodeRecord } from "../state/nodes/node-record.ts";

/** What a node measures about its whole machine. */
export interface MeasuredUse {
  readonly memoryMib: number;
  /** The load average of the last minute, in thousandths. */
  readonly load1Milli: number;
}

/** How the measured use of a node counts when tasks are placed. */
export interface NodeLoad {
  /**
   * The resource that a busy node lacks. A node without free memory gets new tasks only if no other
   * node fits. A node with busy processors still gets its share of a service's replicas, because a
   * slow replica is better than all replicas on one machine.
   */
  readonly lacks: "memory" | "cpu" | null;
  /** What the node loses in the term `room` of the score: up to 200 each for memory and CPU. */
  readonly points: number;
}

export const NO_LOAD: NodeLoad = { lacks: null, points: 0 };

/** The nodes whose load counts. */
export type BusyNodes = ReadonlyMap<NodeId, NodeLoad>;

/** A node is busy if it uses this share of its memory. Above it, the kernel may end programs. */
const MEMORY_PERCENT = 90;
/** A node is busy if this many programs wait for each processor. */
const LOAD_PER_CPU = 4;

/**
 * Returns the nodes that use much of their memory or CPU. Reservations do not show this, because
 * most services reserve nothing.
 */
export function busyNodes(
  nodes: Iterable<NodeRecord>,
  useOf: (node: NodeId) => MeasuredUse | null,
): BusyNodes {
  const busy = new Map<NodeId, NodeLoad>();
  for (const { id, resources } of nodes) {
    const use = useOf(id);
    if (use === null) continue;
    const points =
      pointsOf(use.memoryMib, resources.memoryMib) + pointsOf(use.load1Milli, resources.cpuMilli);
    if (use.memoryMib * 100 >= resources.memoryMib * MEMORY_PERCENT)
      busy.set(id, { lacks: "memory", points });
    else if (use.load1Milli >= resources.cpuMilli * LOAD_PER_CPU)
      busy.set(id, { lacks: "cpu", points });
    else if (points > 0) busy.set(id, { lacks: null, points });
  }
  return busy;
}

/** Each whole tenth above one half counts. Smaller changes are mostly noise. */
function pointsOf(used: number, capacity: number): number {
  const tenths = Math.min(10, Math.floor((used * 10) / Math.max(1, capacity)));
  return Math.max(0, tenths - 5) * 40;
}
