import { assert, present } from "../lib/assert.ts";
import { entrySize } from "./log.ts";
import { isJoint, isVoter, logHolderIds } from "./membership.ts";
import { type Entry, type EntryKind, type Message, NONE, type RaftId } from "./message.ts";
import type { Progress } from "./progress.ts";
import { committedIndex, voteResult } from "./quorum.ts";
import type { RaftState } from "./raft-state.ts";
import type { SnapshotMeta } from "./snapshot.ts";

/**
 * Copies the leader's log to the other voters and to the learners (Raft §5.3) and commits entries.
 * The leader's side and the follower's side are both here, in the order in which messages go back
 * and forth.
 */

type Append = Extract<Message, { kind: "append" }>;
type AppendReply = Extract<Message, { kind: "append-reply" }>;

export function becomeLeader(s: RaftState): void {
  s.become("leader");
  s.reset(s.term);
  s.leader = s.id;
  s.syncProgress();
  for (const [id, progress] of s.progress) {
    progress.next = s.log.lastIndex + 1;
    progress.recentlyActive = id === s.id;
  }
  ownProgress(s).becomeReplicate();
  ownProgress(s).match = s.log.stable;
  ownProgress(s).next = s.log.lastIndex + 1;
  // The log may contain membership changes of earlier leaders. So new changes are refused until the
  // whole log is applied.
  s.pendingChangeIndex = s.log.lastIndex;
  // A leader can commit entries of earlier terms only together with one of its own (Raft §5.4.2),
  // so it appends an empty entry.
  appendAsLeader(s, [{ kind: "normal", data: new Uint8Array(0) }]);
}

function ownProgress(s: RaftState): Progress {
  return present(s.progress.get(s.id), "a leader has its own progress");
}

/** Appends entries to the leader's log. The next Ready writes them to disk and sends them. */
export function appendAsLeader(
  s: RaftState,
  proposals: readonly { readonly kind: EntryKind; readonly data: Uint8Array }[],
): Entry[] {
  assert(s.role === "leader", "only a leader appends");
  const entries = proposals.map(({ kind, data }, i) => ({
    term: s.term,
    index: s.log.lastIndex + 1 + i,
    kind,
    data,
  }));
  s.log.append(entries);
  for (const entry of entries) s.uncommittedBytes += entrySize(entry);
  s.broadcastDue = true;
  return entries;
}

/**
 * Sends each follower the entries that it lacks, as far as flow control allows, and a new commit
 * index. Called once for each Ready, so that all proposals since the last Ready are sent in the
 * same messages.
 */
export function broadcastAppends(s: RaftState): void {
  const evenEmpty = s.commitDue;
  s.broadcastDue = false;
  s.commitDue = false;
  for (const id of logHolderIds(s.membership)) {
    if (id !== s.id) sendAppends(s, id, evenEmpty);
  }
}

/**
 * Sends the missing entries to a follower, as far as flow control allows. If there are none,
 * `evenEmpty` decides whether to send an append without entries, which tells the follower the
 * commit index.
 */
export function sendAppends(s: RaftState, to: RaftId, evenEmpty: boolean): void {
  const progress = s.progress.get(to);
  if (progress === undefined) return;
  let empty = evenEmpty;
  while (!progress.isPaused) {
    const prevIndex = progress.next - 1;
    const prevTerm = s.log.termAt(prevIndex);
    if (prevTerm === undefined) {
      offerSnapshot(s, to, progress);
      return;
    }
    const entries = s.log.slice(progress.next, s.settings.maxMessageBytes);
    if (entries.length === 0 && !empty) return;
    empty = false;
    s.send({
      kind: "append",
      from: s.id,
      to,
      term: s.term,
      prevIndex,
      prevTerm,
      entries,
      commit: s.log.committed,
    });
    progress.sentEntries(
      entries.length,
      entries.reduce((sum, entry) => sum + entrySize(entry), 0),
    );
    if (entries.length === 0) return;
  }
}

/** Offers a snapshot to a follower whose next entry was removed from the leader's log. */
function offerSnapshot(s: RaftState, to: RaftId, progress: Progress): void {
  assert(progress.next <= s.log.base.index, "only a removed entry needs a snapshot");
  const { index, term } = present(s.snapshot, "removed entries are in a snapshot");
  assert(index >= s.log.base.index, "a snapshot includes all removed entries");
  progress.becomeSnapshot(index);
  s.send({
    kind: "snapshot",
    from: s.id,
    to,
    term: s.term,
    snapshotIndex: index,
    snapshotTerm: term,
  });
}

/** `context`: the round for which reads wait, or 0. `only`: the followers to ask; null for all. */
export function sendHeartbeats(
  s: RaftState,
  context: number,
  only: ReadonlySet<RaftId> | null,
): void {
  for (const [to, progress] of s.progress) {
    if (to === s.id || only?.has(to) === false) continue;
    // Entries after `match` may differ on the follower, so it must not commit them.
    const commit = Math.min(progress.match, s.log.committed);
    if (context === 0 && mayRest(s, progress)) continue;
    progress.heartbeat = { tick: s.ticks, commit, isAnswered: false };
    s.send({ kind: "heartbeat", from: s.id, to, term: s.term, commit, context });
  }
}

/** Whether the follower has just answered a heartbeat that committed the leader's whole log. */
function mayRest(s: RaftState, { heartbeat }: Progress): boolean {
  if (heartbeat?.isAnswered !== true || heartbeat.commit < s.log.lastIndex) return false;
  return s.ticks - heartbeat.tick < s.settings.quietTicks;
}

export function handleHeartbeat(s: RaftState, m: Extract<Message, { kind: "heartbeat" }>): void {
  s.log.commitTo(m.commit);
  s.send({ kind: "heartbeat-reply", from: s.id, to: m.from, term: s.term, context: m.context });
}

/**
 * Appends the leader's entries, or rejects them. A rejection has a hint that says up to where the
 * two logs may agree.
 */
export function handleAppend(s: RaftState, m: Append): void {
  const reply = { kind: "append-reply", from: s.id, to: m.from, term: s.term } as const;
  if (m.prevIndex < s.log.committed) {
    s.sendDurable({ ...reply, index: s.log.committed, rejected: false });
    return;
  }
  const matched = s.log.maybeAppend(m.prevIndex, m.prevTerm, m.entries);
  if (matched !== undefined) {
    s.log.commitTo(Math.min(m.commit, matched));
    s.sendDurable({ ...reply, index: matched, rejected: false });
    return;
  }
  const hint = s.log.findConflict(Math.min(m.prevIndex, s.log.lastIndex), m.prevTerm);
  s.sendDurable({
    ...reply,
    index: m.prevIndex,
    rejected: true,
    hintIndex: hint.index,
    hintTerm: hint.term,
  });
}

/**
 * Decides whether this follower needs the snapshot that the leader offers. If so, the next Ready
 * asks the caller to fetch it. Otherwise the reply tells the leader where to continue.
 */
export function handleSnapshotOffer(s: RaftState, m: Extract<Message, { kind: "snapshot" }>): void {
  const { snapshotIndex: index, snapshotTerm: term } = m;
  // A leader never has a snapshot of a later term than its own, so this message is damaged.
  if (term > m.term) return;
  // A snapshot includes only committed entries. If this log has the snapshot's last entry, all
  // entries up to that one are committed, and the snapshot is not needed.
  if (index > s.log.committed && s.log.termAt(index) === term) s.log.commitTo(index);
  if (index <= s.log.committed) {
    s.sendDurable({
      kind: "append-reply",
      from: s.id,
      to: m.from,
      term: s.term,
      index: s.log.committed,
      rejected: false,
    });
    return;
  }
  s.snapshotOffer = { from: m.from, id: { index, term } };
}

/**
 * Replaces the log with a snapshot that was fetched. Returns false if the snapshot is not needed,
 * because this node leads or its log already has all entries of the snapshot.
 */
export function restore(s: RaftState, meta: SnapshotMeta): boolean {
  const { index, term, membership } = meta;
  if (index <= s.log.committed || s.role === "leader") return false;
  // A candidacy ends here, because it was based on the old log and membership. The node may also
  // have to move to a later term, because a node's term must not be lower than the term of its last
  // entry.
  if (s.role !== "follower" || term > s.term) s.becomeFollower(Math.max(term, s.term), NONE);
  if (s.log.termAt(index) === term) {
    s.log.commitTo(index);
    return false;
  }
  const base = { index, term };
  s.log.restart(base);
  s.membership = membership;
  s.snapshot = meta;
  s.compaction = { meta, base, dropLog: true };
  if (s.leader !== NONE) {
    const reply = { kind: "append-reply", from: s.id, to: s.leader, term: s.term } as const;
    s.sendDurable({ ...reply, index, rejected: false });
  }
  return true;
}

/** Removes entries up to `keepAfter` that are in a snapshot on this node's disk. */
export function compact(s: RaftState, meta: SnapshotMeta, keepAfter: number): void {
  // A newer snapshot from the leader may have arrived in the meantime.
  if (s.snapshot !== null && meta.index <= s.snapshot.index) return;
  s.snapshot = meta;
  const base = s.log.compactTo(Math.min(keepAfter, meta.index, s.log.stable));
  s.compaction = { meta, base, dropLog: false };
}

export function handleAppendReply(s: RaftState, m: AppendReply): void {
  const progress = s.progress.get(m.from);
  if (progress === undefined) return;
  progress.recentlyActive = true;
  if (m.rejected) {
    // Skip all entries of the leader's log with a later term than the hint, because the follower
    // can't have them. So the leader needs one message for each term, and not one for each entry.
    const hint = m.hintTerm > 0 ? s.log.findConflict(m.hintIndex, m.hintTerm).index : m.hintIndex;
    if (progress.maybeDecrement(m.index, hint)) sendAppends(s, m.from, true);
    return;
  }
  // No follower can have entries that this leader never had, so the message is damaged.
  if (m.index > s.log.lastIndex) return;
  const wasPaused = progress.isPaused;
  const isUpdated = progress.maybeUpdate(m.index);
  // A follower may have fetched an older snapshot than the last one that was offered. That is
  // enough if the leader's log still has the next entry (etcd/raft #110).
  const canReplicate =
    progress.state === "snapshot"
      ? progress.match >= s.log.base.index
      : progress.state === "probe" && (isUpdated || progress.match === m.index);
  if (canReplicate) progress.becomeReplicate();
  if (!(isUpdated && maybeCommit(s)) && wasPaused) sendAppends(s, m.from, true);
  sendAppends(s, m.from, false);
  if (m.from === s.transferee) sendTimeoutNow(s, progress);
}

/** Tells the transferee to campaign if it holds the whole log. */
export function sendTimeoutNow(s: RaftState, progress: Progress): void {
  if (progress.match !== s.log.lastIndex) return;
  s.send({ kind: "timeout-now", from: s.id, to: s.transferee, term: s.term });
}

/** Makes the leader step down and tells the voter with the most entries to campaign. */
export function abdicate(s: RaftState): void {
  if (s.role !== "leader") return;
  // Prefer voters that this node has heard from recently. But do not exclude the others, because
  // just after a quorum check no follower counts as recently active.
  const [best] = [...s.progress]
    .filter(([id, { match }]) => id !== s.id && match > 0 && isVoter(s.membership, id))
    .toSorted(
      ([, a], [, b]) => Number(b.recentlyActive) - Number(a.recentlyActive) || b.match - a.match,
    );
  const { term } = s;
  s.becomeFollower(term, NONE);
  if (best !== undefined) s.send({ kind: "timeout-now", from: s.id, to: best[0], term });
}

/**
 * Handles a heartbeat reply. If the follower lacks entries, sends it an append, because an earlier
 * append may have been lost.
 */
export function handleHeartbeatReply(s: RaftState, from: RaftId, context: number): void {
  const progress = s.progress.get(from);
  if (progress === undefined) return;
  progress.recentlyActive = true;
  progress.context = Math.max(progress.context, context);
  if (progress.heartbeat !== null) progress.heartbeat.isAnswered = true;
  progress.paused = false;
  if (progress.state === "snapshot") {
    // Offer a snapshot again, because the first offer may have been lost or there may be a newer
    // snapshot.
    progress.becomeProbe();
    sendAppends(s, from, true);
    return;
  }
  if (progress.match >= s.log.lastIndex && progress.state === "replicate") return;
  if (progress.isPaused) sendEmptyAppend(s, from, progress);
  else sendAppends(s, from, true);
}

/**
 * Sends an empty append to a follower that is paused until it answers earlier appends. The reply
 * shows which of those appends have arrived (etcd#14633).
 */
function sendEmptyAppend(s: RaftState, to: RaftId, progress: Progress): void {
  const prevIndex = progress.next - 1;
  const prevTerm = s.log.termAt(prevIndex);
  if (prevTerm === undefined) {
    // The entries that were sent last are no longer in the log, so the follower needs a snapshot.
    progress.becomeProbe();
    sendAppends(s, to, true);
    return;
  }
  const commit = s.log.committed;
  s.send({
    kind: "append",
    from: s.id,
    to,
    term: s.term,
    prevIndex,
    prevTerm,
    entries: [],
    commit,
  });
}

/**
 * Commits the entries that a quorum has on disk, if the last one is of the leader's own term (Raft
 * figure 8). Returns whether the commit index has increased.
 */
export function maybeCommit(s: RaftState): boolean {
  const index = committedIndex(s.membership, (id) => s.progress.get(id)?.match ?? 0);
  if (index <= s.log.committed || s.log.termAt(index) !== s.term) return false;
  const before = s.log.committed;
  // `uncommittedBytes` counts only entries of the leader's own term.
  const done = s.log.bytesBetween(before, index, s.term);
  s.uncommittedBytes = Math.max(0, s.uncommittedBytes - done);
  s.log.commitTo(index);
  // Followers learn the new commit index with the next append or heartbeat, which saves two
  // messages per write and follower. But the commit of a membership change is sent at once. A new
  // node waits for it, and a removed node gets no more messages once the leader has applied the
  // change.
  if (s.pendingChangeIndex > before && s.pendingChangeIndex <= index) s.commitDue = true;
  return true;
}

/** Counts the leader itself towards the quorum for the entries that are on its disk. */
export function handleStable(s: RaftState): void {
  if (s.role !== "leader") return;
  const progress = s.progress.get(s.id);
  if (progress === undefined) return;
  if (progress.maybeUpdate(s.log.stable)) maybeCommit(s);
}

/**
 * Makes the leader step down if it has not heard from a quorum since the last check (CheckQuorum).
 */
export function checkQuorum(s: RaftState): void {
  const self = s.progress.get(s.id);
  if (self !== undefined) self.recentlyActive = true;
  const active = voteResult(s.membership, (id) => s.progress.get(id)?.recentlyActive ?? false);
  if (active !== "won") {
    s.becomeFollower(s.term, NONE);
    return;
  }
  for (const [id, progress] of s.progress) {
    progress.wasActive = progress.recentlyActive;
    if (id !== s.id) progress.recentlyActive = false;
  }
}

/**
 * Adapts a leader to a new membership, which decides who receives the log and whose replies count
 * towards a quorum.
 */
export function membershipChanged(s: RaftState): void {
  if (s.role !== "leader") return;
  if (!s.isPromotable) {
    // This leader was removed or became a learner.
    s.becomeFollower(s.term, NONE);
    return;
  }
  s.syncProgress();
  if (s.transferee !== NONE && !isVoter(s.membership, s.transferee)) s.transferee = NONE;
  maybeCommit(s);
  s.broadcastDue = true;
}

/**
 * Proposes to leave a joint configuration as soon as it is applied. A new leader also does this for
 * the joint configuration of an earlier leader.
 */
export function leaveJointWhenDue(s: RaftState): void {
  if (s.role !== "leader" || !isJoint(s.membership) || s.pendingChangeIndex > s.log.applied) return;
  const [entry] = appendAsLeader(s, [{ kind: "conf", data: new Uint8Array(0) }]);
  s.pendingChangeIndex = present(entry, "one entry was appended").index;
}
