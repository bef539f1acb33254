import {
  applyChange,
  type ConfChange,
  decodeChange,
  encodeChange,
  isJoint,
  isLogHolder,
  isVoter,
  type Membership,
  logHolderIds,
  EMPTY_MEMBERSHIP,
} from "../../consensus/membership.ts";
import type { Entry } from "../../consensus/message.ts";
import { TERM_RISE_MAX } from "../../consensus/raft-state.ts";
import { type Fault, fault } from "../../lib/errors.ts";
import type { Millis } from "../../lib/millis.ts";
import { type ClusterState, decodeEnvelope, encodeEnvelope } from "../../state/cluster.ts";
import type { NodeRecord } from "../../state/nodes/node-record.ts";
import { isTerminal } from "../../state/tasks/task.ts";
import { type DiskImage, type DiskWrite, type Identity, NO_WRITE } from "./ports/disk.ts";

/*
 * Disaster recovery: a cluster that has lost its quorum for good continues from the data of one
 * survivor. The survivor becomes the only member of a new cluster with a new id and new secrets, so
 * that nodes of the old cluster can't interfere with it.
 */

export interface RecoveredMember {
  readonly id: string;
  readonly name: string;
  /** The node's role at the end of the log, according to Raft's configuration. */
  readonly role: "voter" | "standby" | "member";
  /** How many tasks of the node had not ended, as far as the survivor knows. */
  readonly tasks: number;
}

/**
 * What the survivor's data contain, so that the operator can decide whether to recover from them.
 */
export interface RecoverySurvey {
  readonly clusterId: string;
  readonly self: RecoveredMember;
  /** The members that the recovery removes, sorted by name. */
  readonly others: readonly RecoveredMember[];
  readonly term: number;
  /** The log index of the last entry. */
  readonly lastIndex: number;
  readonly lastTerm: number;
  /** The last log index that this node knew to be committed. */
  readonly commitIndex: number;
  /**
   * How many entries follow `commitIndex`. The recovery keeps them, because users may have been
   * told that these writes are done.
   */
  readonly uncommitted: number;
  /** The cluster's date at the last command. */
  readonly lastDateMs: Millis;
  readonly snapshotIndex: number;
  readonly jobs: number;
  readonly configs: number;
  readonly tasks: number;
  /**
   * Whether the survivor was the only voter. If so, nothing was committed without it, and nothing
   * can be missing.
   */
  readonly isSoleVoter: boolean;
}

/** What a recovery needs to know about the survivor's data. */
export interface Recoverable {
  readonly survey: RecoverySurvey;
  readonly identity: Identity;
  readonly membership: Membership;
  /** The time of the last command, by the cluster clock. */
  readonly timeMs: Millis;
}

/**
 * Reads a survivor's data. `state`: the content of the image's snapshot, or an empty state if it
 * has none. All entries are applied to it. Returns a fault if the cluster can't be recovered from
 * these data.
 */
export function surveyRecovery(image: DiskImage, state: ClusterState): Recoverable | Fault {
  const { identity, snapshot, entries, base, hardState } = image;
  if (identity === null) return nothing("it has no node yet");
  if (identity.memberKey !== undefined) return nothing("its node is a worker, so it has no log");
  const last = entries.at(-1) ?? base;
  if (last.index === 0) return nothing("its node was neither voter nor standby, so it has no log");
  if (last.term > Number.MAX_SAFE_INTEGER - TERM_RISE_MAX) {
    return nothing(`its log ends in term ${last.term}, which leaves no terms for later elections`);
  }
  const membership = replay(image, state);
  const record = state.nodes.get(identity.node);
  if (record === undefined || record.raftId !== identity.raftId) {
    return nothing("its log ends with this node removed from the cluster");
  }
  if (!isLogHolder(membership, identity.raftId)) {
    return nothing(
      "its node was neither voter nor standby at the end of its log, so later entries may be missing",
    );
  }
  const member = (node: NodeRecord): RecoveredMember => memberOf(state, membership, node);
  const others = [...state.nodes.values()].filter(({ id }) => id !== identity.node).map(member);
  const voters = new Set([...membership.voters, ...membership.outgoing]);
  const survey: RecoverySurvey = {
    clusterId: state.clusterId,
    self: member(record),
    others: others.toSorted((a, b) => (a.name < b.name ? -1 : 1)),
    term: hardState.term,
    lastIndex: last.index,
    lastTerm: last.term,
    commitIndex: hardState.commit,
    uncommitted: last.index - hardState.commit,
    lastDateMs: state.timeMs + state.dateOffsetMs,
    snapshotIndex: snapshot?.index ?? 0,
    jobs: state.jobs.size,
    configs: state.configs.size,
    tasks: [...state.tasks.values()].filter((task) => !isTerminal(task.state)).length,
    isSoleVoter: voters.size === 1 && voters.has(identity.raftId),
  };
  return { survey, identity, membership, timeMs: state.timeMs };
}

function nothing(why: string): Fault {
  return fault(
    "not-initialized",
    `The cluster can't be recovered from this data folder: ${why}`,
    "Use the data folder of a voter or standby. If there is none, run `orch node init` and restore a backup with `orch cluster restore`.",
  );
}

/** Applies all entries after the snapshot, even those that may not be committed. */
function replay({ snapshot, entries }: DiskImage, state: ClusterState): Membership {
  let membership = snapshot?.membership ?? EMPTY_MEMBERSHIP;
  for (const entry of entries) {
    if (entry.index <= (snapshot?.index ?? 0)) continue;
    if (entry.kind === "normal" && entry.data.length > 0) {
      state.apply(entry.index, decodeEnvelope(entry.data));
    } else if (entry.kind === "conf") {
      const outcome = applyChange(membership, decodeChange(entry.data));
      if (outcome.kind === "changed") membership = outcome.membership;
    }
  }
  return membership;
}

function memberOf(state: ClusterState, membership: Membership, node: NodeRecord): RecoveredMember {
  const { id, name, raftId } = node;
  const role = isVoter(membership, raftId)
    ? "voter"
    : isLogHolder(membership, raftId)
      ? "standby"
      : "member";
  const tasks = state.tasksOfNode(id).filter((task) => !isTerminal(task.state)).length;
  return { id, name, role, tasks };
}

/**
 * The disk write that turns the survivor's data into a new cluster. Its entries count as committed,
 * because the only voter of the new cluster has them.
 */
export function recoveryWrite(
  { identity, membership, survey, timeMs }: Recoverable,
  {
    clusterId,
    joinSecret,
    memberSecret,
  }: Pick<Identity, "clusterId" | "joinSecret" | "memberSecret">,
  lost: { readonly isKeyLost?: true } = {},
): DiskWrite {
  // Elections can't raise the term this far above the log's last term, so it must come from a
  // faulty node. Ignore it, because later elections might run out of higher terms.
  const isForged = survey.term > survey.lastTerm + TERM_RISE_MAX;
  const term = (isForged ? survey.lastTerm : survey.term) + 1;
  const entries: Entry[] = [];
  const append = (kind: Entry["kind"], data: Uint8Array): void => {
    entries.push({ term, index: survey.lastIndex + entries.length + 1, kind, data });
  };
  for (const change of changesToAlone(membership, identity.raftId)) {
    append("conf", encodeChange(change));
  }
  append(
    "normal",
    encodeEnvelope({
      command: { kind: "cluster-recover", clusterId, joinSecret, node: identity.node, ...lost },
      timeMs,
      key: null,
      since: null,
    }),
  );
  return {
    ...NO_WRITE,
    identity: { ...identity, clusterId, peers: [], joinSecret, memberSecret },
    // The node votes for itself, as if it had won the election of this term.
    hardState: { term, vote: identity.raftId, commit: survey.lastIndex + entries.length },
    entries,
  };
}

/** The configuration changes, in order, that make `self` the only voter and remove all standbys. */
function changesToAlone(from: Membership, self: number): ConfChange[] {
  const changes: ConfChange[] = [];
  let membership = from;
  const change = (next: ConfChange): void => {
    const outcome = applyChange(membership, next);
    if (outcome.kind === "refused") throw new Error(`recovery: ${outcome.reason}`);
    membership = outcome.membership;
    changes.push(next);
  };
  if (isJoint(membership)) change({ changes: [] });
  const others = logHolderIds(membership).filter((id) => id !== self);
  if (others.length === 0 && isVoter(membership, self)) return changes;
  change({
    changes: [
      { op: "add-voter", id: self },
      ...others.map((id) => ({ op: "remove" as const, id })),
    ],
  });
  if (isJoint(membership)) change({ changes: [] });
  return changes;
}
