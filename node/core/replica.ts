import { assert, present } from "../../lib/assert.ts";
import type { Millis } from "../../lib/millis.ts";
import type { Prng } from "../../lib/prng.ts";
import {
  blankSnapshot,
  isBlank,
  type LogCompaction,
  type SnapshotId,
  type SnapshotMeta,
} from "../../consensus/snapshot.ts";
import {
  type ConfChange,
  type Membership,
  isLogHolder,
  isVoter,
} from "../../consensus/membership.ts";
import type { Entry, Message, RaftId } from "../../consensus/message.ts";
import { type ProposeOutcome, Raft } from "../../consensus/raft.ts";
import type { Ready, WriteMark } from "../../consensus/ready.ts";
import type { RaftSettings } from "../../consensus/raft-state.ts";
import type { WorkerCheckpoint } from "../../runtime/worker/checkpoint.ts";
import { ClusterState, decodeEnvelope, encodeEnvelope } from "../../state/cluster.ts";
import type { Envelope } from "../../state/command.ts";
import type { NodeId } from "../../state/ids.ts";
import type { Outcome, StateEvent } from "../../state/outcome.ts";
import { snapshotChunks } from "../../state/snapshot/snapshot.ts";
import type { DiskPosition } from "../../consensus/wire.ts";
import {
  type DiskImage,
  type DiskStart,
  type DiskWrite,
  type Identity,
  NO_WRITE,
  type SeenDisk,
} from "./ports/disk.ts";
import { SnapshotPolicy } from "./snapshot-policy.ts";
import {
  AUDIT_ENTRIES,
  AUDIT_MARKS,
  ELECTION_TICKS,
  HEARTBEAT_TICKS,
  type LOG_BOUNDS,
  MAX_ENTRY_BYTES,
  QUIET_TICKS,
  TICK_MS,
} from "./timing.ts";
import { isAvoided } from "../../state/nodes/degradation.ts";

/** The outcome of a proposal whose entry would be larger than MAX_ENTRY_BYTES. */
interface ProposalTooLarge {
  readonly kind: "refused";
  readonly reason: "too-large";
}

/** The result of applying one log entry. */
export interface AppliedEntry {
  readonly index: number;
  readonly term: number;
  /** Null: the entry has no command. */
  readonly outcome: Outcome | null;
  readonly events: readonly StateEvent[];
  /** The nodes that still have containers of the tasks removed by this entry. */
  readonly forgottenOn: readonly NodeId[];
}

export interface ReplicaOutput {
  readonly persist: { readonly write: number; readonly data: DiskWrite } | null;
  readonly messages: readonly Message[];
  readonly applied: readonly AppliedEntry[];
  readonly reads: readonly { readonly id: number; readonly index: number }[];
  /** A snapshot to write to the disk. The caller calls `saved` when it is durable. */
  readonly save: { readonly meta: SnapshotMeta; readonly chunks: Iterable<Uint8Array> } | null;
  /**
   * A snapshot to fetch from another node, unless this node is fetching it already. The caller
   * calls `fetched` when the snapshot is here.
   */
  readonly snapshotOffer: Ready["snapshotOffer"];
  /**
   * Whether committed entries may be left for another call, because one call applies only a limited
   * number.
   */
  readonly hasMore: boolean;
}

interface Batch {
  identity: Identity | null;
  hardState: DiskWrite["hardState"];
  compaction: LogCompaction | null;
  entries: Entry[];
  worker: WorkerCheckpoint | null;
  starts: readonly DiskStart[] | null;
  /** Whether this node has seen a new start of another node's disk. That alone triggers a write. */
  hasSeenStart: boolean;
  /** The messages to send when the batch is durable. */
  messages: Message[];
  mark: WriteMark | null;
}

function emptyBatch(): Batch {
  return { ...NO_WRITE, entries: [], hasSeenStart: false, messages: [], mark: null };
}

function hasWrite(batch: Batch): boolean {
  const { identity, hardState, entries, worker, starts, hasSeenStart } = batch;
  // There is no need to check for a compaction, because it always comes with a hard state.
  const part = identity ?? hardState ?? worker ?? starts;
  return part !== null || entries.length > 0 || hasSeenStart;
}

/**
 * This node's copy of the log and of the state: runs Raft, applies committed entries, and plans the
 * disk writes. One write is in flight at a time. Everything that comes up meanwhile joins the next
 * one (group commit without a timer). Messages that depend on a write wait for it.
 */
export class Replica {
  /** Do not keep this object, because `erase` replaces it. */
  raft: Raft;
  readonly raftId: number;
  /** The state's hash at some of the newest log indices, oldest first. */
  readonly marks: Map<number, string> = new Map();
  readonly #bounds: typeof LOG_BOUNDS;
  readonly #prng: Prng;
  #state: ClusterState;
  /** The blank snapshot, from `erase` until it is durable. */
  #erasure: SnapshotMeta | null = null;
  #inFlight: { write: number; batch: Batch; ticks: number } | null = null;
  #next: Batch = emptyBatch();
  /** The number of the last write. It continues from the earlier processes of this node. */
  #writes: number;
  /** Whether the next compaction must leave no trace of the entries that it removes. */
  #isPurging = false;
  #durableWrite: number;
  readonly #seen: Map<RaftId, DiskPosition>;
  readonly #policy: SnapshotPolicy;
  /** The snapshot that is being made durable. */
  #saving: SnapshotId | null = null;
  #snapshotAtMs: Millis | null = null;
  #proposalsRefused = 0;

  /** `state`: the content of the image's snapshot, or an empty state if it has none. */
  constructor(
    raftId: number,
    image: DiskImage,
    state: ClusterState,
    prng: Prng,
    bounds: typeof LOG_BOUNDS,
  ) {
    const config: RaftSettings = {
      id: raftId,
      electionTicks: ELECTION_TICKS,
      heartbeatTicks: HEARTBEAT_TICKS,
      quietTicks: QUIET_TICKS,
      ...bounds.raft,
    };
    this.raftId = raftId;
    this.#bounds = bounds;
    this.#prng = prng;
    this.#policy = new SnapshotPolicy(bounds);
    if (image.snapshot !== null) this.#policy.restored();
    this.#state = state;
    this.#writes = image.tally.write;
    this.#durableWrite = image.tally.write;
    this.#seen = new Map(
      image.tally.seen.map(({ raftId: id, start, write }) => [id, { start, write }]),
    );
    this.raft = new Raft(config, prng, image);
  }

  /** Do not keep this object, because a fetched snapshot replaces it. */
  get state(): ClusterState {
    return this.#state;
  }

  /**
   * Call this every TICK_MS. A leader steps down if a disk write hangs for an election timeout.
   * Otherwise it would continue to send heartbeats, and no other node could take over (etcd#13527).
   */
  tick(isLate: boolean = false): void {
    this.raft.tick(isLate);
    if (this.#inFlight === null) return;
    this.#inFlight.ticks += 1;
    const { voters, outgoing } = this.membership;
    const isAlone = voters.length === 1 && outgoing.length === 0;
    if (this.#inFlight.ticks >= ELECTION_TICKS && !isAlone) this.raft.abdicate();
  }

  /**
   * Whether this raft id is no longer in use. A removed node keeps its raft id while it is in
   * Raft's membership, because its own vote may be needed to remove it from there.
   */
  hasLost(raftId: number): boolean {
    return !isLogHolder(this.membership, raftId) && this.state.isRetired(raftId);
  }

  /**
   * Whether this node manages: it leads, and has applied everything that earlier leaders committed.
   * Before that, its decisions would depend on an old state.
   */
  get isManager(): boolean {
    const { raft } = this;
    return raft.role === "leader" && raft.termAt(raft.appliedIndex) === raft.term;
  }

  /** Whether this node is a voter or standby, as far as its own log says. */
  get holdsLog(): boolean {
    return isLogHolder(this.raft.membership, this.raftId);
  }

  /**
   * Proposes a log entry. An entry that does not fit into a message is refused as `too-large`,
   * because the leader could never send it to the others and would then commit nothing any more.
   */
  propose(envelope: Envelope): ProposeOutcome | ProposalTooLarge {
    const data = encodeEnvelope(envelope);
    const outcome =
      data.length > MAX_ENTRY_BYTES
        ? ({ kind: "refused", reason: "too-large" } as const)
        : this.raft.propose(data);
    if (outcome.kind === "refused") this.#proposalsRefused += 1;
    return outcome;
  }

  /**
   * How many proposals this process has refused. A node refuses them if it does not lead, if it is
   * transferring leadership, if too many entries wait to be committed or applied, or if the entry
   * is too large.
   */
  get proposalsRefused(): number {
    return this.#proposalsRefused;
  }

  /** When this process last made or fetched a snapshot; null: never. */
  get snapshotAtMs(): Millis | null {
    return this.#snapshotAtMs;
  }

  proposeChange(change: ConfChange): ProposeOutcome {
    return this.raft.proposeChange(change);
  }

  get membership(): Membership {
    return this.raft.membership;
  }

  /**
   * Adds the node's identity or the worker's checkpoint to the next disk write, replacing any value
   * already queued.
   */
  remember(part: {
    readonly identity?: Identity;
    readonly worker?: WorkerCheckpoint;
    readonly starts?: readonly DiskStart[];
  }): void {
    if (part.identity !== undefined) this.#next.identity = part.identity;
    if (part.worker !== undefined) this.#next.worker = part.worker;
    if (part.starts !== undefined) this.#next.starts = part.starts;
  }

  /** The number of the last durable write. */
  get durableWrite(): number {
    return this.#durableWrite;
  }

  /** The last known disk position of another log holder. */
  seenDisk(raftId: RaftId): DiskPosition | null {
    return this.#seen.get(raftId) ?? null;
  }

  /**
   * Records the disk position of another log holder. It is saved with every disk write. Only a new
   * start triggers an extra write.
   */
  seeDisk(raftId: RaftId, disk: DiskPosition): void {
    const before = this.#seen.get(raftId);
    if (before?.start !== disk.start) this.#next.hasSeenStart = true;
    this.#seen.set(raftId, disk);
  }

  /** Call this when a write is durable. It adds the messages that waited for the write to `out`. */
  persisted(write: number, out: Message[]): void {
    const flight = this.#inFlight;
    assert(flight !== null && flight.write === write, "writes complete in order, one at a time");
    this.#inFlight = null;
    this.#durableWrite = write;
    if (flight.batch.mark !== null) this.raft.persisted(flight.batch.mark);
    this.#release(flight.batch.messages, out);
  }

  #release(messages: readonly Message[], out: Message[]): void {
    for (const message of messages) {
      if (this.#isOverdue(message)) continue;
      if (message.to === this.raftId) this.raft.step(message);
      else out.push(message);
    }
  }

  /**
   * Applies committed entries, and returns Raft's pending work. `messages`: messages that are ready
   * to send. They are included in the output.
   */
  take(messages: Message[]): ReplicaOutput {
    const applied: AppliedEntry[] = [];
    const reads: { id: number; index: number }[] = [];
    let budget = this.#bounds.raft.maxApply;
    let snapshotOffer: Ready["snapshotOffer"] = null;
    for (;;) {
      const ready = this.raft.ready();
      messages.push(...ready.messages);
      reads.push(...ready.reads);
      snapshotOffer = ready.snapshotOffer ?? snapshotOffer;
      this.#enqueue(ready);
      for (const entry of ready.committed) applied.push(this.#apply(entry));
      budget -= ready.committed.length;
      const released = this.#releaseIdle(messages);
      if (budget <= 0) break;
      if (ready.committed.length === 0 && !released) break;
    }
    const hasMore = budget <= 0;
    // No snapshot while this node catches up, because it would be out of date at once.
    const save = hasMore ? null : this.#save();
    return { persist: this.#flush(), messages, applied, reads, save, snapshotOffer, hasMore };
  }

  /** How long the current disk write has taken so far. */
  get diskHungMs(): number {
    return (this.#inFlight?.ticks ?? 0) * TICK_MS;
  }

  /**
   * Replaces the log and the state by a blank snapshot, unless there is nothing to erase. Call this
   * only after the node's demotion. It may have to be called again (decision 0116).
   */
  erase(): void {
    const { settings, term, vote, commitIndex, lastIndex, snapshot } = this.raft;
    if (lastIndex === 0 || isBlank(snapshot) || this.#saving !== null) return;
    const meta = blankSnapshot(Math.max(commitIndex, 1));
    const hardState = { term, vote, commit: meta.index };
    this.raft = new Raft(settings, this.#prng, {
      hardState,
      snapshot: meta,
      base: meta,
      entries: [],
    });
    this.#state = new ClusterState();
    this.#erasure = meta;
    this.marks.clear();
    for (const batch of [this.#next, this.#inFlight?.batch])
      if (batch !== undefined) Object.assign(batch, { mark: null, messages: [] });
  }

  /**
   * Handles a message of another node's Raft. A node that has erased its log takes only what leads
   * to a new snapshot. It must not vote, because it has forgotten entries that it acknowledged.
   */
  step(message: Message): void {
    const { raft } = this;
    const isHarmless =
      message.kind === "snapshot" ||
      message.kind === "heartbeat" ||
      (message.kind === "append" && message.prevIndex > raft.lastIndex);
    if (this.#erasure === null && (isHarmless || !isBlank(raft.snapshot))) raft.step(message);
  }

  /** Begins a snapshot of the state if one is due. */
  #save(): ReplicaOutput["save"] {
    const { raft } = this;
    if (this.#erasure !== null && this.#saving === null) {
      this.#saving = this.#erasure;
      return { meta: this.#erasure, chunks: snapshotChunks(this.#state.freeze()) };
    }
    const index = raft.appliedIndex;
    const { purgedIndex } = this.#state;
    // Only durable entries can be dropped, and no second snapshot would follow for the others.
    if (raft.stableIndex < purgedIndex) return null;
    if (this.#saving !== null || !this.#policy.isDue(raft, purgedIndex)) return null;
    const term = present(raft.termAt(index), "what was applied last is in the log");
    const meta = { index, term, membership: raft.membership };
    this.#saving = meta;
    return { meta, chunks: this.#policy.begin(raft, snapshotChunks(this.#state.freeze())) };
  }

  /**
   * Call this when the snapshot is durable. It removes old entries from the log, because the
   * snapshot includes them.
   */
  saved(meta: SnapshotMeta, now: Millis): void {
    assert(this.#saving?.index === meta.index, "a snapshot is saved when it was asked for");
    this.#saving = null;
    this.#snapshotAtMs = now;
    if (this.#erasure !== null) {
      this.#erasure = null;
      const { term, vote } = this.raft;
      const compaction = { meta, base: { index: meta.index, term: meta.term }, dropLog: true };
      const hardState = { term, vote, commit: meta.index };
      this.#next = { ...this.#next, hardState, compaction, entries: [] };
      return;
    }
    const { purgedIndex } = this.#state;
    const purged = Math.min(purgedIndex, meta.index);
    this.#isPurging ||= purged === purgedIndex && purged > (this.raft.snapshot?.index ?? 0);
    this.raft.compact(meta, Math.max(purged, this.#policy.keepAfter(this.raft, meta.index)));
  }

  /**
   * Begins to transfer leadership to the voter that is most up to date, and if possible not
   * degraded. Returns false if there is none.
   */
  transferLeadership(): boolean {
    const { raft } = this;
    const degraded = new Set(
      this.#state.nodes
        .values()
        .filter(isAvoided)
        .map((it) => it.raftId),
    );
    let best = { id: 0, match: -1 };
    for (const id of raft.followers()) {
      const progress = raft.progressOf(id);
      if (progress?.isActive !== true || !isVoter(raft.membership, id)) continue;
      const match = degraded.has(id) ? 0 : progress.match;
      if (match > best.match) best = { id, match };
    }
    return best.id !== 0 && raft.transferLeader(best.id).kind === "begun";
  }

  /**
   * Call this when a fetched snapshot is durable. It replaces this node's state, unless the local
   * state is newer by now.
   */
  fetched(meta: SnapshotMeta, state: ClusterState, now: Millis): void {
    if (this.#erasure !== null || !this.raft.restore(meta)) return;
    this.#state = state;
    this.#snapshotAtMs = now;
    this.#policy.restored();
  }

  #enqueue(ready: Ready): void {
    const next = this.#next;
    if (ready.hardState !== null) next.hardState = ready.hardState;
    if (ready.compaction !== null) {
      // One batch may get two compactions: one for a fetched snapshot, which drops the whole log,
      // and one for this node's own snapshot. Then keep the first, because the old log must be
      // dropped. The next snapshot compacts the rest.
      if (ready.compaction.dropLog || next.compaction?.dropLog !== true)
        next.compaction = ready.compaction;
      if (ready.compaction.dropLog) next.entries = [];
      // The entries that stay are written again, so that the disk can delete their old files.
      else if (this.#isPurging && next.compaction === ready.compaction)
        next.entries = this.raft.entriesFrom(ready.compaction.base.index + 1);
    }
    const [first] = ready.entries;
    if (first !== undefined) {
      const last = next.entries.at(-1)?.index ?? 0;
      // Drop the entries that a newer leader has replaced before they were written.
      if (first.index <= last)
        next.entries = next.entries.filter(({ index }) => index < first.index);
      for (const entry of ready.entries) next.entries.push(entry);
    }
    if (ready.hardState !== null || first !== undefined) next.mark = ready.write;
    next.messages.push(...ready.durableMessages);
  }

  /**
   * Whether a message that waited for a write must be dropped, because the log may have changed
   * meanwhile. An `append-reply` of an earlier term may acknowledge entries that were replaced
   * before they were written. A `vote` request from a past campaign may refer to such entries too.
   */
  #isOverdue(message: Message): boolean {
    if (message.kind === "append-reply") return message.term < this.raft.term;
    if (message.kind !== "vote") return false;
    return message.term !== this.raft.term || this.raft.role !== "candidate";
  }

  /**
   * Releases the waiting messages if there is nothing to write. Returns whether this node sent any
   * of them to itself, because Raft may then have more to do.
   */
  #releaseIdle(out: Message[]): boolean {
    if (this.#inFlight !== null || hasWrite(this.#next) || this.#next.messages.length === 0) {
      return false;
    }
    const { messages } = this.#next;
    this.#next.messages = [];
    this.#release(messages, out);
    return messages.some(({ to }) => to === this.raftId);
  }

  #flush(): ReplicaOutput["persist"] {
    if (this.#inFlight !== null || !hasWrite(this.#next)) return null;
    this.#writes += 1;
    const batch = this.#next;
    this.#next = emptyBatch();
    this.#inFlight = { write: this.#writes, batch, ticks: 0 };
    const { identity, hardState, compaction, entries, worker, starts } = batch;
    if (compaction !== null) this.#isPurging = false;
    const tally = { write: this.#writes, seen: this.#seenDisks() };
    const data = { identity, hardState, compaction, entries, worker, starts, tally };
    return { write: this.#writes, data };
  }

  #seenDisks(): SeenDisk[] {
    for (const id of this.#seen.keys()) if (this.hasLost(id)) this.#seen.delete(id);
    return [...this.#seen].map(([raftId, { start, write }]) => ({ raftId, start, write }));
  }

  /** Keeps the state's hash at every AUDIT_ENTRIES-th index, for the audit. */
  #mark(index: number): void {
    if (index % AUDIT_ENTRIES !== 0) return;
    this.marks.set(index, this.#state.hash());
    const [oldest] = this.marks.keys();
    if (this.marks.size > AUDIT_MARKS && oldest !== undefined) this.marks.delete(oldest);
  }

  #apply(entry: Entry): AppliedEntry {
    const applied = this.#applyOne(entry);
    this.#policy.applied(entry.data.length);
    this.#mark(entry.index);
    return applied;
  }

  #applyOne(entry: Entry): AppliedEntry {
    const { index, term } = entry;
    if (entry.kind === "conf" || entry.data.length === 0) {
      this.raft.applied(entry);
      return { index, term, outcome: null, events: [], forgottenOn: [] };
    }
    const envelope = decodeEnvelope(entry.data);
    const applied = this.#state.apply(index, envelope);
    this.raft.applied(entry);
    return { index, term, ...applied };
  }
}
