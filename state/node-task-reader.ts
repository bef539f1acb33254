import type { ChangeReader } from "../lib/change-log.ts";
import type { ClusterState } from "./cluster.ts";
import type { NodeId, TaskId } from "./ids.ts";

/** Tells one reader which tasks of a node it must look at again. */
export class NodeTaskReader {
  #changes: ChangeReader<TaskId> | null = null;
  #seen = 0;

  /**
   * Returns the tasks that have changed or were removed since the previous call. Returns null if
   * that is not known, as at the first call. The caller must then look at all tasks of the node.
   */
  take(state: Pick<ClusterState, "taskChangesOn">, node: NodeId): readonly TaskId[] | null {
    const changes = state.taskChangesOn(node);
    const changed = changes === this.#changes ? changes.since(this.#seen) : null;
    this.#changes = changes;
    this.#seen = changes.count;
    return changed;
  }
}
