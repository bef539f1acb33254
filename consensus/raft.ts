/**
 * Raft keeps a log of entries in the same order on several nodes. Start reading here.
 *
 * It promises that a committed entry is on the disks of a quorum, is never replaced, and is applied
 * at the same index on every node. It also promises that a term has at most one leader.
 *
 * `Raft` is a synchronous state machine without a clock, a disk or a network. The caller reports
 * what happened, and then asks what to do:
 *
 *     raft.tick();                          // at a fixed interval
 *     raft.step(message);                   // a message has arrived
 *     raft.propose(data);                   // append an entry, if this node leads
 *
 *     const ready = raft.ready();           // after each batch of such calls
 *     send(ready.messages);
 *     write(ready);                         // hardState, compaction and entries
 *     for (const entry of ready.committed) {
 *       apply(entry);
 *       raft.applied(entry);
 *     }
 *
 * When that write is durable:
 *
 *     raft.persisted(ready.write);
 *     send(ready.durableMessages);
 *
 * The promises hold only if the caller keeps these rules:
 *
 * 1. Write the Readys in order. One write may cover several of them.
 * 2. Call `persisted` only when the write is durable, and send `durableMessages` only after that.
 *    They tell other nodes that this disk holds a vote or an entry. Pass those that are addressed
 *    to this node itself to `step`.
 * 3. Apply the entries one by one and in order. They need not be durable on this node yet.
 * 4. Call `ready` again after `persisted` and `applied`, because both can lead to new work.
 * 5. After a restart, build a new `Raft` from what is on the disk. It hands out all committed
 *    entries after the newest snapshot again.
 *
 * When the log is long, the caller saves a snapshot of its state and calls `compact`. If a follower
 * needs a removed entry, its Ready has a `snapshotOffer`. The caller then fetches that snapshot and
 * calls `restore`.
 *
 * Read next: message.ts and ready.ts for the data, raft-state.ts for the fields, then step.ts,
 * election.ts and replication.ts. node/core/replica.ts is the caller, and docs/internals/raft.md
 * lists all rules with their tests.
 */

import { assert } from "../lib/assert.ts";
import type { Prng } from "../lib/prng.ts";
import { campaign, retryVoteRequests, staggerElection } from "./election.ts";
import { ENTRY_OVERHEAD_BYTES, entrySize } from "./log.ts";
import {
  type ConfChange,
  type Membership,
  applyChange,
  decodeChange,
  encodeChange,
  isJoint,
  isVoter,
} from "./membership.ts";
import { type Entry, type HardState, type Message, NONE, type RaftId } from "./message.ts";
import type { Progress } from "./progress.ts";
import { type RaftImage, type RaftSettings, RaftState, type Role } from "./raft-state.ts";
import { ReadIndex } from "./read-index.ts";
import type { Ready, WriteMark } from "./ready.ts";
import {
  abdicate,
  appendAsLeader,
  broadcastAppends,
  checkQuorum,
  compact,
  handleStable,
  leaveJointWhenDue,
  membershipChanged,
  restore,
  sendAppends,
  sendTimeoutNow,
} from "./replication.ts";
import type { LogBase, SnapshotMeta } from "./snapshot.ts";
import { step } from "./step.ts";

export type ProposeOutcome =
  | { readonly kind: "proposed"; readonly index: number; readonly term: number }
  | {
      readonly kind: "refused";
      readonly reason:
        | "not-leader"
        | "transferring"
        | "overloaded"
        | "change-pending"
        | "bad-change";
    };

export type TransferOutcome =
  | { readonly kind: "begun" }
  | { readonly kind: "refused"; readonly reason: "not-leader" | "not-a-voter" | "is-leader" };

/**
 * One node's Raft. It follows etcd/raft 3.7 with PreVote and CheckQuorum always on, ReadIndex,
 * learners, joint consensus and asynchronous storage writes. The comment at the top of this file
 * says how to use it.
 */
export class Raft {
  readonly #s: RaftState;
  /** The newest hard state that `ready` has returned. It is returned again only after a change. */
  #saved: HardState;
  /** The index of the last applied entry that changed the membership. */
  #changeIndex = 0;
  readonly #reads: ReadIndex;

  constructor(config: RaftSettings, prng: Prng, image: RaftImage) {
    this.#s = new RaftState(config, prng, image);
    this.#saved = image.hardState;
    this.#reads = new ReadIndex(this.#s);
  }

  get role(): Role {
    return this.#s.role;
  }
  get term(): number {
    return this.#s.term;
  }
  get vote(): RaftId {
    return this.#s.vote;
  }
  get leader(): RaftId {
    return this.#s.leader;
  }
  get isLearner(): boolean {
    return this.#s.isLearner;
  }
  get membership(): Membership {
    return this.#s.membership;
  }
  get commitIndex(): number {
    return this.#s.log.committed;
  }
  get appliedIndex(): number {
    return this.#s.log.applied;
  }
  get lastIndex(): number {
    return this.#s.log.lastIndex;
  }
  get stableIndex(): number {
    return this.#s.log.stable;
  }
  /**
   * Increases when entries are removed from the end of the log. While it stays the same, the log
   * has only grown.
   */
  get generation(): number {
    return this.#s.log.generation;
  }
  get uncommittedBytes(): number {
    return this.#s.uncommittedBytes;
  }
  get settings(): RaftSettings {
    return this.#s.settings;
  }
  get base(): LogBase {
    return this.#s.log.base;
  }
  /** The newest snapshot on this node's disk. */
  get snapshot(): SnapshotMeta | null {
    return this.#s.snapshot;
  }
  /** The number of messages that were dropped because their term is too far ahead. */
  get termsRefused(): number {
    return this.#s.termsRefused;
  }
  /** The node to which this leader is transferring leadership, or NONE. */
  get transferee(): RaftId {
    return this.#s.transferee;
  }

  /** The term of the entry at `index`, or undefined if the log does not have that entry. */
  termAt(index: number): number | undefined {
    return this.#s.log.termAt(index);
  }

  /**
   * Returns the index of the last entry that can be removed from the log. The newest entries up to
   * the index `last` are kept: at most `maxCount` entries, with a total size of at most `maxBytes`.
   */
  startOfLast(last: number, maxCount: number, maxBytes: number): number {
    return this.#s.log.startOfLast(last, maxCount, maxBytes);
  }

  /** All entries from `index` on. `index` must be greater than the index of the base. */
  entriesFrom(index: number): Entry[] {
    return this.#s.log.slice(index, Number.MAX_SAFE_INTEGER);
  }

  /**
   * What this leader knows about the log of another voter or learner. Undefined for all other
   * nodes, and if this node does not lead.
   */
  progressOf(
    id: RaftId,
  ):
    | Pick<
        Progress,
        "match" | "next" | "state" | "recentlyActive" | "isActive" | "inflight" | "context"
      >
    | undefined {
    return this.#s.progress.get(id);
  }

  /** The nodes to which this leader replicates. Empty if this node does not lead. */
  followers(): RaftId[] {
    return [...this.#s.progress.keys()].filter((id) => id !== this.#s.id);
  }

  /**
   * Whether an earlier membership change is still under way, so that a new one would be refused.
   */
  get changePending(): boolean {
    return this.#s.pendingChangeIndex > this.#s.log.applied || isJoint(this.#s.membership);
  }

  /** Reports that one unit of time has passed, or more than that if the tick `isLate`. */
  tick(isLate: boolean = false): void {
    const s = this.#s;
    s.ticks += 1;
    s.electionElapsed += 1;
    if (s.role !== "leader") {
      if (s.electionElapsed < s.randomizedTimeout) {
        retryVoteRequests(s);
        return;
      }
      s.electionElapsed = 0;
      if (s.isPromotable) campaign(s);
      // A learner cannot campaign, but it must forget a leader that it no longer hears from.
      else s.leader = NONE;
      return;
    }
    s.heartbeatElapsed += 1;
    s.transferElapsed += 1;
    // The transferee has not taken over in time, so this leader accepts proposals again.
    if (s.transferElapsed >= s.settings.electionTicks) s.transferee = NONE;
    if (s.electionElapsed >= s.settings.electionTicks) {
      s.electionElapsed = 0;
      checkQuorum(s);
      if (this.role !== "leader") return;
    }
    // The followers' ticks may be on time, so a slow leader can leave no heartbeat out.
    if (isLate) for (const progress of s.progress.values()) progress.heartbeat = null;
    if (s.heartbeatElapsed >= s.settings.heartbeatTicks) {
      s.heartbeatElapsed = 0;
      this.#reads.heartbeat();
    }
  }

  /** Starts an election now, if this node may campaign. */
  campaign(): void {
    campaign(this.#s);
  }

  /**
   * Transfers leadership to another voter (thesis §3.10). This leader first sends the missing
   * entries to that voter, and then tells it to campaign. Proposals are refused until the voter
   * leads, but at most for one election timeout.
   */
  transferLeader(to: RaftId): TransferOutcome {
    const s = this.#s;
    if (s.role !== "leader") return { kind: "refused", reason: "not-leader" };
    if (to === s.id) return { kind: "refused", reason: "is-leader" };
    const progress = s.progress.get(to);
    if (progress === undefined || !isVoter(s.membership, to)) {
      return { kind: "refused", reason: "not-a-voter" };
    }
    // A repeated call for the same node does not restart the timeout. Otherwise such calls could
    // block proposals forever.
    if (s.transferee !== to) s.transferElapsed = 0;
    s.transferee = to;
    sendTimeoutNow(s, progress);
    sendAppends(s, to, true);
    return { kind: "begun" };
  }

  /**
   * Gives up leadership at once, for example because this node's disk hangs. Tells the voter with
   * the most entries to campaign.
   */
  abdicate(): void {
    abdicate(this.#s);
  }

  /**
   * Reports that the connection to a node broke. If that node is the leader, this node soon asks
   * for pre-votes instead of waiting for the election timeout. A false report does no harm, because
   * voters that still hear from the leader ignore these requests.
   */
  peerLost(id: RaftId): void {
    if (this.#s.role === "follower" && this.#s.leader === id) staggerElection(this.#s, id);
  }

  /** Handles a message. It may be late, repeated, out of order, or from a node that was removed. */
  step(message: Message): void {
    step(this.#s, message);
  }

  /**
   * Appends an entry to the leader's log. The result `proposed` does not mean that the entry is
   * committed, because another leader may still replace it. Wait until an entry is applied at the
   * returned index. If that entry has the returned term, the proposal has succeeded. Otherwise it
   * has failed.
   */
  propose(data: Uint8Array): ProposeOutcome {
    const s = this.#s;
    if (s.role !== "leader") return { kind: "refused", reason: "not-leader" };
    if (s.transferee !== NONE) return { kind: "refused", reason: "transferring" };
    const size = data.length + ENTRY_OVERHEAD_BYTES;
    // The proposal's own size does not count, or a stream of small ones would starve a large one.
    const isFull = s.uncommittedBytes >= s.settings.maxUncommittedBytes;
    if (isFull || s.log.committed - s.log.applied > s.settings.maxApplyLag) {
      return { kind: "refused", reason: "overloaded" };
    }
    const [entry] = appendAsLeader(s, [{ kind: "normal", data }]);
    assert(entry !== undefined && entrySize(entry) === size, "one entry was appended");
    return { kind: "proposed", index: entry.index, term: entry.term };
  }

  /**
   * Proposes a membership change. It is refused until this leader has applied all earlier changes,
   * including those of earlier leaders.
   */
  proposeChange(change: ConfChange): ProposeOutcome {
    const s = this.#s;
    if (s.role !== "leader") return { kind: "refused", reason: "not-leader" };
    if (s.transferee !== NONE) return { kind: "refused", reason: "transferring" };
    if (this.changePending) return { kind: "refused", reason: "change-pending" };
    if (applyChange(s.membership, change).kind === "refused") {
      return { kind: "refused", reason: "bad-change" };
    }
    const [entry] = appendAsLeader(s, [{ kind: "conf", data: encodeChange(change) }]);
    assert(entry !== undefined, "one entry was appended");
    s.pendingChangeIndex = entry.index;
    return { kind: "proposed", index: entry.index, term: entry.term };
  }

  /**
   * Asks for a linearizable read. A later Ready returns `id` once a quorum has confirmed that this
   * node still led after the call. Returns false when this node cannot serve reads now, because it
   * does not lead or has not committed an entry of its own term.
   */
  readIndex(id: number): boolean {
    return this.#reads.add(id);
  }

  /**
   * Lets the next Ready ask all followers whether they still follow this leader. Returns the number
   * of this round of heartbeats. A follower has answered when the `context` of its progress is at
   * least this number. Only a leader may call this.
   */
  beginRound(): number {
    return this.#reads.beginRound();
  }

  /** Returns the work that has come up since the last call. Call it after every batch of events. */
  ready(): Ready {
    const s = this.#s;
    if (s.role === "leader" && (s.broadcastDue || s.commitDue)) broadcastAppends(s);
    this.#reads.sendRound();
    const { compaction, snapshotOffer } = s;
    s.compaction = null;
    s.snapshotOffer = null;
    const entries = s.log.takeUnstable();
    const hardState = { term: s.term, vote: s.vote, commit: s.log.committed };
    const saved = this.#saved;
    // A new commit index alone is not worth an fsync, because a restarted node can learn it again.
    // It is written with the next change. A new membership is worth one: under the old membership,
    // a quorum may need a node that is gone.
    const changed =
      hardState.term !== saved.term ||
      hardState.vote !== saved.vote ||
      compaction !== null ||
      this.#changeIndex > saved.commit ||
      (entries.length > 0 && hardState.commit !== saved.commit);
    if (changed) this.#saved = hardState;
    const ready: Ready = {
      hardState: changed ? hardState : null,
      compaction,
      entries,
      write: { lastIndex: s.log.lastIndex, generation: s.log.generation },
      messages: s.outbox,
      durableMessages: s.outboxDurable,
      snapshotOffer,
      committed: s.log.committedEntries(s.settings.maxApply, s.settings.maxApplyBytes),
      reads: this.#reads.takeConfirmed(),
    };
    s.outbox = [];
    s.outboxDurable = [];
    return ready;
  }

  /** Reports that the Ready with this mark, and all earlier ones, are durable. */
  persisted(mark: WriteMark): void {
    this.#s.log.stableTo(mark.lastIndex, mark.generation);
    handleStable(this.#s);
  }

  /**
   * Reports that a snapshot from the leader is durable on this node. Returns true if the caller
   * must replace its state with the snapshot, and false if the snapshot is not needed. All entries
   * that were handed out must be applied before this call.
   */
  restore(meta: SnapshotMeta): boolean {
    return restore(this.#s, meta);
  }

  /**
   * Reports that a snapshot of this node's state is durable. Removes the log's entries up to
   * `keepAfter`.
   */
  compact(meta: SnapshotMeta, keepAfter: number): void {
    compact(this.#s, meta, keepAfter);
  }

  /**
   * Reports that the caller has applied an entry. Call this for each entry, in order. A `conf`
   * entry changes the membership at this moment. Returns the new membership, or null if it is
   * unchanged.
   */
  applied(entry: Entry): Membership | null {
    const s = this.#s;
    assert(entry.index === s.log.applied + 1, "entries are applied in order, once");
    s.log.appliedTo(entry.index);
    const outcome =
      entry.kind === "conf" ? applyChange(s.membership, decodeChange(entry.data)) : null;
    if (outcome?.kind === "changed") {
      s.membership = outcome.membership;
      this.#changeIndex = entry.index;
      membershipChanged(s);
    }
    leaveJointWhenDue(s);
    return outcome?.kind === "changed" ? s.membership : null;
  }
}
