import { assert } from "../lib/assert.ts";

/**
 * What a leader knows about one follower's log. The follower is in one of three states:
 *
 * - probe: the leader sends one append at a time until it has found where the two logs agree.
 * - replicate: the leader sends appends without waiting for replies, up to a limit.
 * - snapshot: the follower needs entries that the leader has removed, and is fetching a snapshot.
 *   The leader sends it no entries meanwhile.
 */
export class Progress {
  /** The last entry that is known to be durable on the follower. Always less than `next`. */
  match = 0;
  /** The next entry to send. */
  next: number;
  state: "probe" | "replicate" | "snapshot" = "probe";
  /** Whether the leader waits for the reply to a probe. */
  paused = false;
  /** Whether the leader has heard from the follower since the last quorum check. */
  recentlyActive = false;
  /** Whether the leader heard from the follower between the last two quorum checks. */
  wasActive = false;
  /** The highest ReadIndex round that the follower has answered. */
  context = 0;
  /** The last heartbeat to the follower, with the commit index that it carried. */
  heartbeat: { readonly tick: number; readonly commit: number; isAnswered: boolean } | null = null;
  /**
   * The appends that have no reply yet, oldest first. Each has the index of its last entry and its
   * size.
   */
  #inflight: { last: number; bytes: number }[] = [];
  #inflightBytes = 0;
  readonly #maxMessages: number;
  readonly #maxBytes: number;

  constructor(next: number, maxMessages: number, maxBytes: number) {
    this.next = next;
    this.#maxMessages = maxMessages;
    this.#maxBytes = maxBytes;
  }

  /**
   * Whether the leader has heard from the follower within the last one or two election timeouts.
   */
  get isActive(): boolean {
    return this.recentlyActive || this.wasActive;
  }

  /** Whether the leader must wait for a reply before it sends more entries. */
  get isPaused(): boolean {
    if (this.state === "snapshot") return true;
    return this.state === "probe" ? this.paused : this.#full;
  }

  get #full(): boolean {
    return this.#inflight.length >= this.#maxMessages || this.#inflightBytes >= this.#maxBytes;
  }

  get inflight(): number {
    return this.#inflight.length;
  }

  becomeProbe(): void {
    this.state = "probe";
    this.next = this.match + 1;
    this.#clear();
  }

  becomeReplicate(): void {
    this.state = "replicate";
    this.next = this.match + 1;
    this.#clear();
  }

  becomeSnapshot(index: number): void {
    this.state = "snapshot";
    this.next = index + 1;
    this.#clear();
  }

  #clear(): void {
    this.paused = false;
    this.#inflight = [];
    this.#inflightBytes = 0;
  }

  /** Records that an append with `count` entries is being sent. */
  sentEntries(count: number, bytes: number): void {
    if (this.state === "probe") {
      this.paused = true;
      return;
    }
    if (count === 0) return;
    this.next += count;
    this.#inflight.push({ last: this.next - 1, bytes });
    this.#inflightBytes += bytes;
  }

  /**
   * Records that the follower holds all entries up to `index`. Returns false if the leader knew
   * this already.
   */
  maybeUpdate(index: number): boolean {
    const isUpdated = index > this.match;
    if (isUpdated) this.match = index;
    this.next = Math.max(this.next, this.match + 1);
    this.#freeTo(index);
    assert(this.match < this.next, "a follower holds only what was sent");
    return isUpdated;
  }

  #freeTo(index: number): void {
    let done = 0;
    while (done < this.#inflight.length) {
      const head = this.#inflight[done];
      if (head === undefined || head.last > index) break;
      this.#inflightBytes -= head.bytes;
      done += 1;
    }
    if (done > 0) this.#inflight = this.#inflight.slice(done);
  }

  /**
   * Records that the follower rejected an append because the two logs differ at the index
   * `rejected`. They may agree up to the index `hint`. Returns false if the rejection is out of
   * date.
   */
  maybeDecrement(rejected: number, hint: number): boolean {
    if (this.state === "snapshot") return false;
    if (this.state === "replicate") {
      if (rejected <= this.match) return false;
      this.becomeProbe();
      return true;
    }
    if (this.next - 1 !== rejected) return false;
    this.next = Math.max(Math.min(rejected, hint + 1), this.match + 1);
    this.paused = false;
    return true;
  }
}
