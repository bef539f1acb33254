import { assert } from "../lib/assert.ts";
import type { RaftId } from "./message.ts";
import { committedIndex, voteResult } from "./quorum.ts";
import type { RaftState } from "./raft-state.ts";
import { sendHeartbeats } from "./replication.ts";

/** A read that waits until a quorum has confirmed this leader. */
interface PendingRead {
  readonly id: number;
  /** The commit index when the read was requested. The answer must include all entries up to it. */
  readonly index: number;
  /** The read is confirmed when a quorum has answered this round of heartbeats or a later one. */
  readonly round: number;
  readonly term: number;
}

/**
 * Linearizable reads without an entry in the log (Raft thesis §6.4). For each read,
 * the leader sends a numbered round of heartbeats. The answers of a quorum prove that this node was
 * still the leader when the read was requested.
 *
 * The first round after a regular heartbeat goes to all followers. Further rounds go only to the
 * quorum that answered first, which halves the messages of a busy leader. If one of these followers
 * fails, reads wait for the next regular heartbeat.
 */
export class ReadIndex {
  readonly #s: RaftState;
  #reads: PendingRead[] = [];
  #round = 0;
  #roundDue = false;
  /** The followers that get the next round; null for all. */
  #asked: ReadonlySet<RaftId> | null = null;

  constructor(s: RaftState) {
    this.#s = s;
  }

  /** Adds a read. Returns false if this node cannot serve reads now. */
  add(id: number): boolean {
    const s = this.#s;
    // Until an entry of its own term is committed, a new leader may not know the latest commit
    // index.
    if (s.role !== "leader" || s.log.termAt(s.log.committed) !== s.term) return false;
    this.#reads.push({ id, index: s.log.committed, round: this.#nextRound(), term: s.term });
    return true;
  }

  /** Lets the next Ready send a round to all followers, and returns its number. */
  beginRound(): number {
    this.#asked = null;
    return this.#nextRound();
  }

  /** The number of the round that the next Ready sends. All reads until then share this round. */
  #nextRound(): number {
    assert(this.#s.role === "leader", "only a leader asks its followers");
    if (!this.#roundDue) this.#round += 1;
    this.#roundDue = true;
    return this.#round;
  }

  /**
   * Sends the regular heartbeats. They repeat the latest round if a read is waiting for it, because
   * its messages may have been lost.
   */
  heartbeat(): void {
    this.#asked = null;
    sendHeartbeats(this.#s, this.#reads.length > 0 ? this.#round : 0, null);
  }

  sendRound(): void {
    if (this.#s.role !== "leader") this.#asked = null;
    else if (this.#roundDue) sendHeartbeats(this.#s, this.#round, this.#asked);
    this.#roundDue = false;
  }

  /** Removes and returns the reads that a quorum has confirmed. */
  takeConfirmed(): readonly { readonly id: number; readonly index: number }[] {
    const s = this.#s;
    if (this.#reads.length === 0) return [];
    // Reads of an earlier term are dropped even if this node leads again, because another node may
    // have led in between.
    this.#reads = this.#reads.filter(({ term }) => s.role === "leader" && term === s.term);
    if (this.#reads.length === 0) return [];
    const confirmed = committedIndex(s.membership, (id) =>
      id === s.id ? this.#round : (s.progress.get(id)?.context ?? 0),
    );
    const done = this.#reads.filter(({ round }) => round <= confirmed);
    if (done.length === 0) return done;
    this.#reads = this.#reads.filter(({ round }) => round > confirmed);
    this.#asked ??= this.#smallestQuorum(confirmed);
    return done;
  }

  /** Returns as few of the followers that answered this round as a quorum needs. */
  #smallestQuorum(round: number): ReadonlySet<RaftId> {
    const s = this.#s;
    const answered = [...s.progress].filter(([id, { context }]) => id !== s.id && context >= round);
    const quorum = new Set(answered.map(([id]) => id));
    for (const [spare] of answered) {
      const rest = voteResult(
        s.membership,
        (id) => id === s.id || (id !== spare && quorum.has(id)),
      );
      if (rest === "won") quorum.delete(spare);
    }
    return quorum;
  }
}
