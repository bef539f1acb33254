import type { NodeDraft } from "../../../../scheduler/placement/node-draft.ts";
import { NodePool } from "../../../../scheduler/placement/node-pool.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import type { NodeId } from "../../../../state/ids.ts";
import type { Resources } from "../../../../state/spec.ts";

/**
 * The room that is left after a loss, less what earlier advice needs. The snippets have all advice,
 * so nothing else may count on the room of a recovery.
 */
export class SpareRoom {
  readonly #after: ClusterState;
  readonly #heirs = new Set<NodeId>();
  #pool: NodePool | null = null;

  constructor(after: ClusterState) {
    this.#after = after;
  }

  draftOf(node: NodeId): NodeDraft | undefined {
    return (this.#pool ??= new NodePool(this.#after, new Map())).draftOf(node);
  }

  takeForRecovery(node: NodeId, resources: Resources): void {
    this.#heirs.add(node);
    this.#take(node, resources);
  }

  /** Returns false, and takes nothing, if a recovery would then lack room. */
  takeForTask(node: NodeId, resources: Resources): boolean {
    const draft = this.#heirs.has(node) ? this.draftOf(node) : undefined;
    const isShort =
      draft !== undefined &&
      (draft.freeCpuMilli < resources.cpuMilli ||
        draft.freeMemoryMib < resources.memoryMib ||
        draft.freeDiskMib < resources.diskMib);
    if (!isShort) this.#take(node, resources);
    return !isShort;
  }

  #take(node: NodeId, { cpuMilli, memoryMib, diskMib }: Resources): void {
    const draft = this.draftOf(node);
    if (draft === undefined) return;
    draft.freeCpuMilli -= cpuMilli;
    draft.freeMemoryMib -= memoryMib;
    draft.freeDiskMib -= diskMib;
  }
}
