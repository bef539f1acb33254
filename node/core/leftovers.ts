import type { OtherContainer } from "../../runtime/engine.ts";
import { nodeId, type TaskId } from "../../state/ids.ts";
import type { MemberSync } from "./membership/member-sync.ts";
import type { Identity } from "./ports/disk.ts";

const END_THEM = 'end them as docs/guides/nodes.md says under "Stopping a node and its tasks"';

export interface LeftoversContext {
  readonly identity: Pick<Identity, "clusterId" | "raftId">;
  /** The addresses of this node. */
  readonly addresses: () => readonly string[];
  readonly memberSync: Pick<MemberSync, "standingOf">;
  readonly note: (text: string) => void;
}

/**
 * Finds the containers that have no owner any longer among those that other nodes created on this
 * node's engines. There are two kinds:
 *
 * - Their node was removed from the cluster.
 * - This node has taken the place of their node: it joined later, runs on the same host and has one
 *   of its addresses. This happens if a machine loses its data folder and joins again.
 *
 * All others stay, because their node may only be down for a while. Containers of other clusters
 * always stay.
 */
export class Leftovers {
  readonly #context: LeftoversContext;
  #others: readonly OtherContainer[] = [];
  /** The containers that were returned since the last list. */
  readonly #taken: Set<TaskId> = new Set();
  /** The notes that were already logged, so that they are not repeated for every list. */
  readonly #noted: Set<string> = new Set();

  constructor(context: LeftoversContext) {
    this.#context = context;
  }

  /** Whether the last list has containers of other nodes of this cluster. */
  get hasCandidates(): boolean {
    return this.#others.some(({ owner }) => owner.clusterId === this.#context.identity.clusterId);
  }

  /** Takes a new list of the containers of other nodes. Returns those without an owner. */
  listed(others: readonly OtherContainer[]): readonly OtherContainer[] {
    this.#others = others;
    this.#taken.clear();
    return this.take();
  }

  /**
   * Returns the listed containers that have lost their owner since the last call. Call this when
   * the member list may have changed.
   */
  take(): readonly OtherContainer[] {
    const found: OtherContainer[] = [];
    const counts = new Map<string, number>();
    for (const other of this.#others) {
      if (this.#taken.has(other.status.task)) continue;
      const verdict = this.#judge(other);
      if (verdict === null) continue;
      counts.set(verdict.text, (counts.get(verdict.text) ?? 0) + 1);
      if (verdict.isLeftOver) found.push(other);
    }
    for (const { status } of found) this.#taken.add(status.task);
    for (const [text, count] of counts) {
      if (this.#noted.has(text)) continue;
      this.#noted.add(text);
      this.#context.note(`Found ${count === 1 ? "1 container" : `${count} containers`} of ${text}`);
    }
    return found;
  }

  /**
   * Returns whether the container has no owner, and what the operator should know about it. Returns
   * null if there is nothing to say, because it simply belongs to another node.
   */
  #judge({ owner, origin }: OtherContainer): { isLeftOver: boolean; text: string } | null {
    const { identity, memberSync, addresses } = this.#context;
    const wasHere = origin === "folder";
    if (owner.clusterId !== identity.clusterId) {
      const text = `cluster ${owner.clusterId}, to which this data folder belonged before. They stay. If that cluster is gone, ${END_THEM}`;
      return wasHere ? { isLeftOver: false, text } : null;
    }
    const id = nodeId(owner.nodeId);
    const standing = memberSync.standingOf(id, owner.raftId, origin !== "elsewhere");
    if (standing === null) return null;
    if (standing === "removed") {
      const text = `node ${id}, which was removed from the cluster. They are stopped and removed`;
      return { isLeftOver: true, text };
    }
    const { name } = standing;
    const own = addresses();
    const isSucceeded =
      origin !== "elsewhere" &&
      owner.raftId < identity.raftId &&
      standing.addresses.some((address) => own.includes(address));
    if (isSucceeded) {
      const text = `node ${name}, whose place this node has taken. They are stopped and removed`;
      return { isLeftOver: true, text };
    }
    const text = `node ${name}, which is still a member but no longer uses this data folder. They stay. If ${name} is gone for good, run \`orch node rm ${name}\`. If it runs on another machine, of which this one is a copy, ${END_THEM}`;
    return wasHere ? { isLeftOver: false, text } : null;
  }
}
