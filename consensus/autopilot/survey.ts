import { assert } from "../../lib/assert.ts";
import type { Millis } from "../../lib/millis.ts";
import { type ConfChange, type ConfChangeSingle, type Membership, isVoter } from "../membership.ts";
import type { RaftId } from "../message.ts";
import type { FailureDomain } from "../../lib/failure-domains.ts";
import {
  EXCHANGE_INTERVAL_MS,
  GONE_AFTER_MS,
  LEADER_SETTLE_MS,
  STABLE_MS,
  STANDBYS,
} from "./limits.ts";

/**
 * What the autopilot knows about one node, from the replicated state and from what this leader has
 * heard from other nodes.
 */
export interface Candidate extends FailureDomain {
  readonly raftId: RaftId;
  /**
   * Whether the manager has heard from the node within the last few seconds, and the replicated
   * state does not say that the node is down.
   */
  readonly alive: boolean;
  /** When `alive` last changed, but never earlier than the election of this manager. */
  readonly sinceMs: Millis;
  /** False for a node that was started with --no-vote. */
  readonly mayVote: boolean;
  /** Whether the node was told to leave the cluster. */
  readonly leaving: boolean;
  /**
   * Whether other nodes can't dial this one, for example because it is behind NAT. Two such nodes
   * can't connect to each other.
   */
  readonly isUndialable: boolean;
  /**
   * Whether the node holds the log almost up to the commit index. Always false for a node that does
   * not hold the log.
   */
  readonly caughtUp: boolean;
}

export interface AutopilotSettings {
  /** A voter or standby that has been away for this long is replaced. */
  readonly replaceAfterMs: Millis;
  /** The maximum number of voters. It must be odd. */
  readonly maxVoters: number;
}

export interface AutopilotInput {
  readonly membership: Membership;
  /** All nodes in the replicated state, in any order. */
  readonly candidates: readonly Candidate[];
  /** The leader, which runs the autopilot. It always counts as alive. */
  readonly leader: RaftId;
  readonly leaderSinceMs: Millis;
  /** When this leader proposed its last membership change. Null if it has not proposed any. */
  readonly lastChangeMs: Millis | null;
  /** The nodes to which this leader failed to transfer leadership, in the order of the attempts. */
  readonly failedTransferees: readonly RaftId[];
  readonly settings: AutopilotSettings;
  readonly nowMs: Millis;
}

/** Why a voter or standby loses its role. */
export type RemovalCause =
  /** No node has this raft id any longer. The node was removed, or it came back with a new id. */
  | { readonly kind: "gone" }
  | { readonly kind: "leaving" }
  | { readonly kind: "no-vote" }
  | { readonly kind: "undialable" }
  | { readonly kind: "away"; readonly ms: Millis }
  /** There are more voters or standbys than needed. */
  | { readonly kind: "surplus" }
  /** A node in a failure domain that has fewer voters takes its place. */
  | { readonly kind: "unbalanced" };

export interface Removal {
  readonly id: RaftId;
  readonly cause: RemovalCause;
}

/** Why the autopilot decided on a step. `describeDecision` turns this into a sentence. */
export interface DecisionReason {
  readonly tier: "voter" | "standby";
  readonly removals: readonly Removal[];
  readonly additions: readonly RaftId[];
  /** How many voters or standbys the cluster should have. */
  readonly target: number;
}

export type AutopilotDecision =
  | { readonly kind: "change"; readonly change: ConfChange; readonly reason: DecisionReason }
  | { readonly kind: "transfer"; readonly to: RaftId; readonly reason: DecisionReason };

/** A voter that must not remain a voter. */
export interface IneligibleVoter extends Removal {
  readonly alive: boolean;
}

/** The input of the autopilot, with the nodes sorted into the groups that its rules use. */
export interface Survey {
  readonly input: AutopilotInput;
  readonly target: number;
  /** Voters that may remain voters, including those that are away. */
  readonly eligible: readonly Candidate[];
  /** Voters that must not remain voters, except the leader. */
  readonly ineligible: readonly IneligibleVoter[];
  /** Why the leader itself must not remain a voter. Null if it may remain one. */
  readonly leaderRemoval: Removal | null;
  /** Those of `eligible` that have been away for too long. */
  readonly away: readonly Candidate[];
  /** Learners that may become voters. */
  readonly learners: readonly Candidate[];
  /** Learners that must not become voters. */
  readonly ineligibleLearners: readonly Removal[];
  /** Those of `learners` that can become voters now. */
  readonly promotable: readonly Candidate[];
  /** Live nodes that do not hold the log but can become standbys. */
  readonly spares: readonly Candidate[];
  /**
   * Whether healthy nodes may be replaced now. The leader's election and its last membership change
   * must be long enough ago.
   */
  readonly isSettled: boolean;
}

export function survey(given: AutopilotInput): Survey {
  const input = { ...given, candidates: allowOneUndialable(given) };
  const { membership, leader, leaderSinceMs, lastChangeMs, nowMs, settings } = input;
  const byId = new Map<RaftId, Candidate>();
  const spares: Candidate[] = [];
  const present = new Set([...membership.voters, ...membership.learners]);
  for (const candidate of input.candidates) {
    if (present.has(candidate.raftId)) byId.set(candidate.raftId, candidate);
    else if (candidate.alive && isEligible(candidate)) spares.push(candidate);
  }
  const own = byId.get(leader);
  if (own !== undefined && !own.alive) byId.set(leader, { ...own, alive: true });

  const [eligible, out] = splitByEligibility(membership.voters, byId);
  const [learners, ineligibleLearners] = splitByEligibility(membership.learners, byId);
  const target = currentTarget(input);
  const isYoung =
    nowMs - leaderSinceMs < STABLE_MS || membership.voters.length < Math.min(3, target);
  return {
    input,
    target,
    eligible,
    ineligible: out
      .filter(({ id }) => id !== leader)
      .map((removal) => ({ ...removal, alive: byId.get(removal.id)?.alive === true })),
    leaderRemoval: out.find(({ id }) => id === leader) ?? null,
    away: eligible.filter((voter) => awayMs(voter, nowMs) >= settings.replaceAfterMs),
    learners,
    ineligibleLearners,
    promotable: learners.filter(
      (learner) => learner.alive && learner.caughtUp && (isYoung || isStable(learner, nowMs)),
    ),
    spares,
    isSettled:
      nowMs - leaderSinceMs >= LEADER_SETTLE_MS &&
      (lastChangeMs === null || nowMs - lastChangeMs >= EXCHANGE_INTERVAL_MS),
  };
}

/**
 * Lets one undialable node vote if there are fewer than three other candidates. The other voters
 * reach it through the connections that it opens itself. Two undialable nodes could not reach each
 * other, so only one may vote.
 */
function allowOneUndialable({ candidates, nowMs, settings }: AutopilotInput): readonly Candidate[] {
  const others = candidates.filter(
    (node) => isEligible(node) && awayMs(node, nowMs) < settings.replaceAfterMs,
  );
  if (others.length >= 3) return candidates;
  const exempt = candidates
    .filter(({ isUndialable, mayVote, leaving }) => isUndialable && mayVote && !leaving)
    .toSorted((a, b) => a.raftId - b.raftId)[0];
  return candidates.map((node) => (node === exempt ? { ...node, isUndialable: false } : node));
}

/** How many voters a cluster of this size should have. Always an odd number. */
export function voterTarget(nodes: number, maxVoters: number): number {
  assert(maxVoters % 2 === 1, "the number of voters is odd");
  if (nodes < 3) return 1;
  // A cluster may have three voters and no standbys. It has five or more voters only if enough
  // other nodes remain as standbys.
  const wanted = nodes < 5 + STANDBYS ? 3 : nodes - STANDBYS;
  return Math.min(maxVoters, wanted % 2 === 1 ? wanted : wanted - 1);
}

/**
 * How many voters the cluster should have now. Nodes that are away still count for GONE_AFTER_MS,
 * so that an outage does not reduce the number of voters. After that, their absence can reduce the
 * number, but not below three.
 */
function currentTarget({ candidates, nowMs, settings }: AutopilotInput): number {
  let all = 0;
  let counted = 0;
  for (const candidate of candidates) {
    if (!isEligible(candidate)) continue;
    all += 1;
    if (awayMs(candidate, nowMs) < GONE_AFTER_MS) counted += 1;
  }
  const least = Math.min(3, voterTarget(all, settings.maxVoters));
  return Math.max(least, voterTarget(counted, settings.maxVoters));
}

function splitByEligibility(
  ids: readonly RaftId[],
  byId: ReadonlyMap<RaftId, Candidate>,
): [stay: Candidate[], out: Removal[]] {
  const stay: Candidate[] = [];
  const out: Removal[] = [];
  for (const id of ids) {
    const candidate = byId.get(id);
    if (candidate === undefined) out.push({ id, cause: { kind: "gone" } });
    else if (candidate.leaving) out.push({ id, cause: { kind: "leaving" } });
    else if (!candidate.mayVote) out.push({ id, cause: { kind: "no-vote" } });
    else if (candidate.isUndialable) out.push({ id, cause: { kind: "undialable" } });
    else stay.push(candidate);
  }
  return [stay, out];
}

function isEligible({ mayVote, leaving, isUndialable }: Candidate): boolean {
  return mayVote && !leaving && !isUndialable;
}

export function isStable({ alive, sinceMs }: Candidate, nowMs: Millis): boolean {
  return alive && nowMs - sinceMs >= STABLE_MS;
}

/** How long a node has been away. 0 for a live node. */
export function awayMs({ alive, sinceMs }: Candidate, nowMs: Millis): Millis {
  return alive ? 0 : Math.max(0, nowMs - sinceMs);
}

/** Sorts nodes by `sinceMs`, the earliest first, and then by id. */
export function byAge(a: Candidate, b: Candidate): number {
  return a.sinceMs - b.sinceMs || a.raftId - b.raftId;
}

function quorum(voters: number): number {
  return Math.floor(voters / 2) + 1;
}

/** How many of these voters are alive. The leader always counts as alive. */
function aliveCount(
  { eligible, ineligible, promotable, input }: Survey,
  voters: readonly RaftId[],
): number {
  const alive = new Set<RaftId>([input.leader]);
  for (const node of [...eligible, ...promotable]) if (node.alive) alive.add(node.raftId);
  for (const node of ineligible) if (node.alive) alive.add(node.id);
  return voters.filter((id) => alive.has(id)).length;
}

/**
 * How many of these voters can still fail before the quorum is lost. Negative if it is lost
 * already.
 */
export function failureTolerance(view: Survey, voters: readonly RaftId[]): number {
  return aliveCount(view, voters) - quorum(voters.length);
}

/**
 * Returns the change that makes `next` the voters. Returns null if they are the voters already, or
 * if the old or the new voters have no live quorum. A healthy voter that is replaced becomes a
 * standby if the cluster has too few standbys.
 */
export function changeVoters(
  view: Survey,
  next: readonly RaftId[],
  cause: "surplus" | "unbalanced",
): AutopilotDecision | null {
  const { membership, nowMs, settings } = view.input;
  const additions = next.filter((id) => !isVoter(membership, id));
  const removedIds = membership.voters.filter((id) => !next.includes(id));
  if (additions.length + removedIds.length === 0) return null;
  if (failureTolerance(view, membership.voters) < 0 || failureTolerance(view, next) < 0)
    return null;
  const standbys = view.learners.filter(
    ({ alive, raftId }) => alive && !additions.includes(raftId),
  ).length;
  let room = STANDBYS - standbys;
  const changes: ConfChangeSingle[] = additions.map((id) => ({ op: "add-voter", id }));
  const removals: Removal[] = [];
  for (const id of removedIds) {
    const stays = view.eligible.find(({ raftId }) => raftId === id);
    const out = view.ineligible.find((outgoing) => outgoing.id === id);
    const ms = stays === undefined ? 0 : awayMs(stays, nowMs);
    const isAway = ms >= settings.replaceAfterMs;
    const demoted = stays !== undefined && !isAway && room > 0;
    if (demoted) room -= 1;
    changes.push({ op: demoted ? "add-learner" : "remove", id });
    removals.push({ id, cause: out?.cause ?? (isAway ? { kind: "away", ms } : { kind: cause }) });
  }
  const reason: DecisionReason = { tier: "voter", removals, additions, target: view.target };
  return { kind: "change", change: { changes }, reason };
}
