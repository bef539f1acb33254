import type { NodeId } from "../../state/ids.ts";
import { isTerminal, type Task } from "../../state/tasks/task.ts";

/** Counts the tasks of one service on each node, including those that this pass has planned. */
export class Replicas {
  /** The tasks that have not ended. `max_replicas_per_node` limits these. */
  readonly live: Map<NodeId, number> = new Map();
  /**
   * At most one task for each slot. The score counts these, because an update would end with an
   * uneven spread if it counted the tasks that it replaces.
   */
  readonly staying: Map<NodeId, number> = new Map();
  /** Each node whose count has changed, once for each change. */
  readonly changes: NodeId[] = [];

  constructor(slots: Iterable<readonly Task[]>) {
    for (const tasks of slots) {
      for (const { node, state } of tasks)
        if (node !== null && !isTerminal(state)) count(this.live, node, 1);
      this.countSlot(tasks, 1);
    }
  }

  /** Counts a new task. */
  add(node: NodeId): void {
    count(this.live, node, 1);
    count(this.staying, node, 1);
    this.changes.push(node);
  }

  /** Counts the task of a slot as staying (1), or takes that back (-1). */
  countSlot(tasks: readonly Task[], sign: 1 | -1): void {
    const node = tasks.findLast((task) => task.node !== null && !isTerminal(task.state))?.node;
    if (node === undefined || node === null) return;
    count(this.staying, node, sign);
    this.changes.push(node);
  }
}

function count(counts: Map<NodeId, number>, node: NodeId, change: number): void {
  counts.set(node, (counts.get(node) ?? 0) + change);
}
