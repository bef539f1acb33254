import { present } from "../../lib/assert.ts";
import { knownMembersFor } from "../../node/core/membership/member-sync.ts";
import { decodeKnownMembers, encodeKnownMembers } from "../../node/network/known-members-codec.ts";
import { LIMITS } from "../../node/network/libp2p/network-limits.ts";
import type { NodeId } from "../../state/ids.ts";
import type { HostWorld } from "./host-world.ts";
import { memberKeyOf } from "../fixtures/secrets.ts";
import type { SimHost } from "./host.ts";

/**
 * Simulates how a node that reconnects after a long absence learns the current members, or learns
 * that it was removed. Real nodes prove their secrets and their identity first.
 */
export class Away {
  readonly #world: HostWorld;
  readonly #host: SimHost;
  readonly #askedAtMs: Map<NodeId, number> = new Map();

  constructor(world: HostWorld, host: SimHost) {
    this.#world = world;
    this.#host = host;
  }

  /** Call this when the node's process starts. */
  begin(): void {
    this.#askedAtMs.clear();
  }

  tick(): void {
    this.#dialSeekers();
    this.#learnRemoval();
  }

  /**
   * Connects to nodes that have lost their cluster and do not know this node, or know it as a
   * worker. They can then ask this node for the member list.
   */
  #dialSeekers(): void {
    const { id: self, connect } = this.#host;
    for (const id of connect) {
      const to = this.#world.hosts.get(id);
      if (to === undefined || !to.isSeeking || to.isPaused) continue;
      if (to.members.has(self) && to.node?.memberList.find(self)?.isWorker !== true) continue;
      if (this.#isLinked(id)) to.away.#askForMembers(this.#host);
    }
  }

  /** Lets a removed node hear of its removal from a member that holds the log. */
  #learnRemoval(): void {
    const { queue, hosts, options } = this.#world;
    const host = this.#host;
    const { life } = host;
    const raftId = host.disk.durable.identity?.raftId ?? 0;
    for (const id of host.connect) {
      const to = hosts.get(id);
      if (to === undefined || to.node === null || to.isPaused || to.members.has(host.id)) continue;
      if (!to.node.replica.hasLost(raftId) || !this.#isLinked(id)) continue;
      queue.after(options.delayMs.high, () => {
        if (host.life === life) host.deliver({ kind: "removed", by: id });
      });
      return;
    }
  }

  #isLinked(id: NodeId): boolean {
    const { network } = this.#world;
    return !network.isCut(this.#host.id, id) && !network.isCut(id, this.#host.id);
  }

  #askForMembers(nonMember: SimHost): void {
    const { queue } = this.#world;
    const host = this.#host;
    const askedAtMs = this.#askedAtMs.get(nonMember.id);
    if (askedAtMs !== undefined && queue.nowMs - askedAtMs < LIMITS.memberQueryEveryMs) return;
    this.#askedAtMs.set(nonMember.id, queue.nowMs);
    const { life } = host;
    this.#onArrival(host.id, nonMember.id, () => {
      const list = memberListOf(nonMember, host);
      if (list === null) return;
      this.#onArrival(nonMember.id, host.id, () => {
        const knownMembers = present(
          decodeKnownMembers(list),
          "the member list of a node can be read",
        );
        if (host.life === life)
          host.deliver({ kind: "known-members", by: nonMember.id, knownMembers });
      });
    });
  }

  /**
   * Calls `run` when a message from `from` to `to` would arrive. Ignores duplicates, because a
   * stream never duplicates messages.
   */
  #onArrival(from: NodeId, to: NodeId, run: () => void): void {
    const { queue, network } = this.#world;
    const [atMs] = network.arrivals(from, to, queue.nowMs);
    if (atMs === undefined) return;
    queue.after(atMs - queue.nowMs, () => {
      if (!network.isCut(from, to)) run();
    });
  }
}

/** The member list that a node sends to `asker`; null if the node does not answer. */
function memberListOf({ id, node, isPaused, disk }: SimHost, asker: SimHost): Uint8Array | null {
  if (node === null || isPaused) return null;
  const [one, other] = [disk, asker.disk].map(({ durable }) => durable.identity);
  // A worker's member secret is empty, so it proves nothing.
  const wanted = other?.memberKey ?? memberKeyOf(other?.memberSecret ?? "");
  const isOurs =
    one?.clusterId === other?.clusterId && memberKeyOf(one?.memberSecret ?? "") === wanted;
  const knownMembers = isOurs ? knownMembersFor(id, asker.id, node.memberList) : null;
  return knownMembers === null ? null : encodeKnownMembers(knownMembers);
}
