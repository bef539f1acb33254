import type { NodeId } from "../../state/ids.ts";

const MAX_LEARNED = 4;

interface Learned {
  /** When each member last reached this node at the address. */
  readonly witnesses: Map<NodeId, number>;
  /** For how long this node has been connected to members, but to no witness. */
  doubtMs: number;
}

/**
 * The addresses at which members have reached this node, although its machine does not have them.
 * A member vouches for an address while its stream lasts, and tests it again for the next stream.
 * No I/O: time is an argument.
 */
export class LearnedAddresses {
  readonly #unconfirmedMs: number;
  readonly #learned: Map<string, Learned> = new Map();

  /** `saved`: the addresses from before a restart. They must be confirmed again. */
  constructor(saved: readonly string[], unconfirmedMs: number) {
    this.#unconfirmedMs = unconfirmedMs;
    for (const address of saved.slice(0, MAX_LEARNED))
      this.#learned.set(address, { witnesses: new Map(), doubtMs: 0 });
  }

  get all(): readonly string[] {
    return [...this.#learned.keys()];
  }

  /** Notes that a member has reached this node at `address`. Returns whether `all` has changed. */
  reached(address: string, by: NodeId, nowMs: number): boolean {
    const isNew = !this.#learned.has(address);
    if (isNew && this.#learned.size >= MAX_LEARNED) {
      const doubted = [...this.#learned].find(([, { witnesses }]) => witnesses.size === 0);
      if (doubted === undefined) return false;
      this.#learned.delete(doubted[0]);
    }
    const witnesses = this.#learned.get(address)?.witnesses ?? new Map<NodeId, number>();
    this.#learned.set(address, { witnesses: witnesses.set(by, nowMs), doubtMs: 0 });
    return isNew;
  }

  /**
   * Lets `passedMs` pass. `streams`: when the stream to each connected member was opened. Returns
   * whether `all` has changed.
   */
  tick(streams: ReadonlyMap<NodeId, number>, passedMs: number): boolean {
    const before = this.#learned.size;
    for (const [address, learned] of this.#learned) {
      for (const [peer, atMs] of learned.witnesses)
        if ((streams.get(peer) ?? Infinity) > atMs) learned.witnesses.delete(peer);
      // A node that is cut off learns nothing about its addresses.
      if (learned.witnesses.size === 0 && streams.size > 0) learned.doubtMs += passedMs;
      if (learned.doubtMs >= this.#unconfirmedMs) this.#learned.delete(address);
    }
    return this.#learned.size !== before;
  }
}
