import { assert } from "../lib/assert.ts";
import type { Prng } from "../lib/prng.ts";
import { RaftLog } from "./log.ts";
import {
  type Membership,
  EMPTY_MEMBERSHIP,
  isLearner,
  isVoter,
  logHolderIds,
} from "./membership.ts";
import { type Entry, type HardState, type Message, NONE, type RaftId } from "./message.ts";
import { Progress } from "./progress.ts";
import type { LogBase, LogCompaction, SnapshotId, SnapshotMeta } from "./snapshot.ts";

export type Role = "follower" | "pre-candidate" | "candidate" | "leader";

/** For each role, the roles that a node can take next. */
const NEXT_ROLES: Readonly<Record<Role, readonly Role[]>> = {
  follower: ["follower", "pre-candidate", "candidate"],
  "pre-candidate": ["follower", "pre-candidate", "candidate"],
  candidate: ["follower", "pre-candidate", "candidate", "leader"],
  leader: ["follower"],
};

/**
 * A message may raise the term by at most this much. An election raises it by one, and a million
 * elections in a row take more than a week. So a message that is further ahead is forged or
 * damaged. It could raise the term to the highest possible number (2^53), after which no election
 * is possible.
 */
export const TERM_RISE_MAX = 1_000_000;
/**
 * A learner with a later term can make a leader step down at most once in this many election
 * timeouts (about two minutes). An honest learner that is stuck in a term needs this only once.
 * Without the limit, a hostile learner could depose every leader at once.
 */
const LEARNER_TERM_TIMEOUTS = 120;

export interface RaftSettings {
  readonly id: RaftId;
  /**
   * A follower without a leader campaigns after a random time between this number of ticks and
   * twice this number.
   */
  readonly electionTicks: number;
  readonly heartbeatTicks: number;
  /** The time between heartbeats to a follower that has answered, and has nothing to learn. */
  readonly quietTicks: number;
  /** The largest total size of the entries in one append message. */
  readonly maxMessageBytes: number;
  /** How many append messages to one follower may be without a reply. */
  readonly maxInflight: number;
  /** The largest total size of the append messages to one follower that have no reply yet. */
  readonly maxInflightBytes: number;
  /**
   * Once uncommitted entries have this total size, further proposals are refused, so that a leader
   * without a quorum does not run out of memory.
   */
  readonly maxUncommittedBytes: number;
  /** How many committed entries one Ready may have. */
  readonly maxApply: number;
  /** The largest total size of the committed entries in one Ready. */
  readonly maxApplyBytes: number;
  /**
   * How many committed entries may wait to be applied. Further proposals are refused until the
   * leader has caught up.
   */
  readonly maxApplyLag: number;
}

/** What a restarted node has on its disk. */
export interface RaftImage {
  readonly hardState: HardState;
  /** The snapshot from which the caller has restored its state. Null if there is none. */
  readonly snapshot: SnapshotMeta | null;
  readonly base: LogBase;
  /** The log from `base.index + 1` on, without gaps. */
  readonly entries: readonly Entry[];
}

/** The fields that the files of this folder share. Other folders use the class `Raft`. */
export class RaftState {
  readonly settings: RaftSettings;
  readonly id: RaftId;
  readonly prng: Prng;
  readonly log: RaftLog;
  role: Role = "follower";
  term: number;
  vote: RaftId;
  leader: RaftId = NONE;
  membership: Membership;
  /**
   * What a leader knows about the log of each voter and learner, including its own. Empty if this
   * node does not lead.
   */
  progress: Map<RaftId, Progress> = new Map();
  /** The replies in the current election. True means that the node granted its vote. */
  votes: Map<RaftId, boolean> = new Map();
  /**
   * On a leader, the ticks since the last quorum check. On other nodes, the ticks since they heard
   * from the leader or began to campaign.
   */
  electionElapsed = 0;
  heartbeatElapsed = 0;
  /** The value of `electionElapsed` at which this node campaigns. */
  randomizedTimeout = 0;
  /**
   * The latest term in which this node delayed its own candidacy, and the candidates for which it
   * did so.
   */
  deferral: { readonly term: number; readonly candidates: Set<RaftId> } = {
    term: 0,
    candidates: new Set(),
  };
  /** Whether this node campaigns because the leader transfers leadership to it. */
  byTransfer = false;
  /** The node to which this leader is transferring leadership. Proposals are refused meanwhile. */
  transferee: RaftId = NONE;
  /** Ticks since the transfer began. */
  transferElapsed = 0;
  /** The newest snapshot on this node's disk. A leader offers it to followers that need one. */
  snapshot: SnapshotMeta | null;
  /** For the next Ready: the part of the log that the disk must remove. */
  compaction: LogCompaction | null = null;
  /** For the next Ready: a snapshot that the leader has offered and this node needs. */
  snapshotOffer: { readonly from: RaftId; readonly id: SnapshotId } | null = null;
  /** A leader refuses membership changes until it has applied the entry with this index. */
  pendingChangeIndex = 0;
  uncommittedBytes = 0;
  /** The number of messages whose term was too far ahead. */
  termsRefused = 0;
  /** The ticks since this process started. */
  ticks = 0;
  /** The value of `ticks` at which a learner may make this leader step down again. */
  #learnerTermAt = 0;
  /** Whether there are new entries to send to the followers. */
  broadcastDue = false;
  /** Whether to send the followers the commit index even without new entries. */
  commitDue = false;
  /** For the next Ready: messages to send at once. */
  outbox: Message[] = [];
  /** For the next Ready: messages to send when that Ready is durable. */
  outboxDurable: Message[] = [];

  constructor(config: RaftSettings, prng: Prng, image: RaftImage) {
    assert(config.id > 0, "a raft id is positive");
    assert(
      config.electionTicks > Math.max(config.heartbeatTicks, config.quietTicks),
      "heartbeats are more frequent than elections",
    );
    this.settings = config;
    this.id = config.id;
    this.prng = prng;
    const { hardState, snapshot, base, entries } = image;
    this.term = hardState.term;
    this.vote = hardState.vote;
    this.log = new RaftLog(base, entries, hardState.commit, snapshot?.index ?? 0);
    this.snapshot = snapshot;
    this.membership = snapshot?.membership ?? EMPTY_MEMBERSHIP;
    assert(this.term >= this.log.lastTerm, "the current term is at least the log's");
    this.drawTimeout();
  }

  drawTimeout(): void {
    this.randomizedTimeout =
      this.settings.electionTicks + this.prng.below(this.settings.electionTicks);
  }

  /** Whether this node is a voter, so that it can be elected. */
  get isPromotable(): boolean {
    return isVoter(this.membership, this.id);
  }

  get isLearner(): boolean {
    return isLearner(this.membership, this.id);
  }

  /**
   * Returns the term that this node moves to when a message has a later term. The rise is capped at
   * TERM_RISE_MAX. If the cap applies, the node must ignore the rest of the message. It still moves
   * up to the cap, because otherwise voters whose terms are too far apart could never elect a
   * leader again.
   */
  termAfter(term: number): number {
    // A new node accepts any term, because its cluster may have had many elections already.
    if (term <= this.term + TERM_RISE_MAX || this.log.lastIndex === 0) return term;
    this.termsRefused += 1;
    return this.term + TERM_RISE_MAX;
  }

  /**
   * Whether the later term of a reply makes this node step down. Only a leader asks for such
   * replies, and it trusts its learners less than its voters.
   */
  stepsDownFor(from: RaftId): boolean {
    if (this.role !== "leader") return false;
    if (isVoter(this.membership, from)) return true;
    if (this.ticks < this.#learnerTermAt) return false;
    this.#learnerTermAt = this.ticks + LEARNER_TERM_TIMEOUTS * this.settings.electionTicks;
    return true;
  }

  become(role: Role): void {
    assert(NEXT_ROLES[this.role].includes(role), `${this.role} cannot become ${role}`);
    this.role = role;
  }

  /**
   * Moves to `term` if that is a later term, and clears everything that belongs to the old role.
   */
  reset(term: number): void {
    assert(term >= this.term, "a term never falls");
    if (term !== this.term) {
      this.term = term;
      this.vote = NONE;
    }
    this.leader = NONE;
    this.electionElapsed = 0;
    this.heartbeatElapsed = 0;
    this.drawTimeout();
    this.votes = new Map();
    this.progress = new Map();
    this.transferee = NONE;
    this.pendingChangeIndex = 0;
    this.uncommittedBytes = 0;
    this.broadcastDue = false;
    this.commitDue = false;
  }

  becomeFollower(term: number, leader: RaftId): void {
    this.become("follower");
    this.reset(term);
    this.leader = leader;
  }

  newProgress(next: number): Progress {
    return new Progress(next, this.settings.maxInflight, this.settings.maxInflightBytes);
  }

  /** Makes `progress` match the membership: one element for each voter and learner. */
  syncProgress(): void {
    const ids = logHolderIds(this.membership);
    for (const id of this.progress.keys()) {
      if (!ids.includes(id)) this.progress.delete(id);
    }
    for (const id of ids) {
      if (this.progress.has(id)) continue;
      const progress = this.newProgress(
        id === this.id ? this.log.lastIndex + 1 : Math.max(this.log.lastIndex, 1),
      );
      // Treat a new node as if the leader had just heard from it. Otherwise the next quorum check
      // could make the leader step down.
      progress.recentlyActive = true;
      this.progress.set(id, progress);
    }
  }

  send(message: Message): void {
    assert(message.from === this.id, "a node sends only its own messages");
    this.outbox.push(message);
  }

  /** Sends a message that depends on this node's term, vote or log, once these are durable. */
  sendDurable(message: Message): void {
    assert(message.from === this.id, "a node sends only its own messages");
    this.outboxDurable.push(message);
  }
}
