import type { RaftId } from "../message.ts";
import {
  bestExchange,
  compareDomainLoad,
  domainLoad,
  type Exchange,
  pickSpread,
} from "../../lib/failure-domains.ts";
import { STANDBYS } from "./limits.ts";
import {
  byAge,
  type Candidate,
  failureTolerance,
  type AutopilotDecision,
  type Survey,
  changeVoters,
} from "./survey.ts";

/** Applies the rules for voters, the most urgent first. */
export function decideVoters(view: Survey): AutopilotDecision | null {
  // A voter that leaves or was removed is replaced at once. A voter that stays in the cluster but
  // must no longer vote can wait until the cluster has settled.
  const outs =
    view.leaderRemoval === null ? view.ineligible : [...view.ineligible, view.leaderRemoval];
  const mayWait = outs.every(
    ({ cause }) => cause.kind === "no-vote" || cause.kind === "undialable",
  );
  const held = outs.length > 0 && !view.isSettled && mayWait;
  let decision: AutopilotDecision | null = null;
  if (!held) decision = view.leaderRemoval === null ? resize(view) : transferLeadership(view);
  return decision ?? replaceAway(view) ?? exchange(view);
}

/**
 * Transfers leadership away from a leader that must not remain a voter. The next leader then
 * removes the old one. If no other voter can lead, new voters are added first.
 */
function transferLeadership(view: Survey): AutopilotDecision | null {
  const { membership, leader, failedTransferees } = view.input;
  const transferees = view.eligible.filter(({ alive }) => alive);
  const failed = ({ raftId }: Candidate): number => failedTransferees.lastIndexOf(raftId);
  const to = transferees
    .filter(({ caughtUp }) => caughtUp)
    .toSorted((a, b) => failed(a) - failed(b) || byAge(a, b))[0];
  if (to !== undefined) {
    const removals = view.leaderRemoval === null ? [] : [view.leaderRemoval];
    const reason = { tier: "voter", removals, additions: [], target: view.target } as const;
    return { kind: "transfer", to: to.raftId, reason };
  }
  // Wait until another voter has caught up.
  if (transferees.length > 0) return null;
  const out = view.ineligible.toSorted((a, b) => Number(a.alive) - Number(b.alive))[0];
  const isOdd = membership.voters.length % 2 === 1;
  // Add two voters so that the number stays odd. If only one node can become a voter, the number is
  // even until the leader is removed.
  const wanted = out === undefined && isOdd ? 2 : 1;
  const additions = ids(pick(view, wanted, []));
  if (additions.length === 0) return null;
  const kept = membership.voters.filter((id) => id === leader || id !== out?.id);
  return changeVoters(view, [...kept, ...additions], "surplus");
}

/** Brings the number of voters to the target and replaces those that must not remain voters. */
function resize(view: Survey): AutopilotDecision | null {
  const { eligible, target } = view;
  if (eligible.length >= target) return changeVoters(view, ids(best(view, target)), "surplus");
  // Grow by at most two voters at a time, so that the new voters alone are never a quorum.
  const { length } = view.input.membership.voters;
  const missing = Math.min(target, length + 1 + (length % 2)) - eligible.length;
  if (view.promotable.length >= missing) return fill(view, missing);
  const someMayCome = view.spares.length + aliveLearners(view) > view.promotable.length;
  if (view.ineligible.length > view.promotable.length && someMayCome) {
    // Replace as many of the ineligible voters as possible now. The others remain voters until more
    // nodes can replace them.
    if (view.promotable.length === 0) return null;
    const last = view.ineligible.toSorted((a, b) => Number(b.alive) - Number(a.alive));
    const kept = last.slice(0, view.ineligible.length - view.promotable.length).map(({ id }) => id);
    return changeVoters(view, [...fillIds(view, view.promotable.length), ...kept], "surplus");
  }
  const odd = view.promotable.length - (1 - ((eligible.length + view.promotable.length) % 2));
  if (odd >= 0) return fill(view, odd);
  // The number of voters is even, and no learner can make it odd.
  if (someMayCome) return null;
  // Remove one voter, unless only two are left, because two copies of the log are safer than one.
  return changeVoters(
    view,
    ids(best(view, eligible.length > 3 ? eligible.length - 1 : eligible.length)),
    "surplus",
  );
}

function fill(view: Survey, count: number): AutopilotDecision | null {
  return changeVoters(view, fillIds(view, count), "surplus");
}

function fillIds(view: Survey, count: number): RaftId[] {
  return ids([...view.eligible, ...pick(view, count, view.eligible)]);
}

/**
 * Chooses the `count` voters to keep: the leader, then live voters, then those that are spread best
 * over the failure domains.
 */
function best({ eligible, input, away }: Survey, count: number): Candidate[] {
  const left = [...eligible];
  while (left.length > count) {
    const droppable = left.filter(({ raftId }) => raftId !== input.leader);
    const worst = droppable.toSorted(
      (a, b) =>
        Number(away.includes(b)) - Number(away.includes(a)) ||
        Number(a.alive) - Number(b.alive) ||
        compareDomainLoad(domainLoad(b, left), domainLoad(a, left)) ||
        byAge(b, a),
    )[0];
    if (worst === undefined) break;
    left.splice(left.indexOf(worst), 1);
  }
  return left;
}

/**
 * Lets standbys replace voters that have been away for too long. If there is no standby, the voter
 * stays, because removing it would not make the cluster any safer.
 */
function replaceAway(view: Survey): AutopilotDecision | null {
  const { membership } = view.input;
  if (view.away.length === 0 || view.promotable.length === 0) return null;
  const isLast = failureTolerance(view, membership.voters) <= 0;
  const someMayCome = view.spares.length + aliveLearners(view) > view.promotable.length;
  const isRefilled = view.promotable.length >= STANDBYS || !someMayCome;
  // Unless the next failure would cost the quorum, replace one voter at a time. Before the next
  // one, wait until there are enough standbys again or the cluster has settled.
  if (!isLast && !isRefilled && !view.isSettled) return null;
  const count = isLast ? Math.min(view.away.length, view.promotable.length) : 1;
  const replaced = view.away.toSorted(byAge).slice(0, count);
  const kept = view.eligible.filter((voter) => !replaced.includes(voter));
  const outs = view.input.membership.voters.filter(
    (id) => !view.eligible.some(({ raftId }) => raftId === id),
  );
  const additions = pick(view, count, kept);
  return changeVoters(view, [...ids(kept), ...outs, ...ids(additions)], "surplus");
}

/**
 * Replaces a healthy voter with a standby if that spreads the voters better over the failure
 * domains.
 */
function exchange(view: Survey): AutopilotDecision | null {
  const { eligible, promotable, input } = view;
  if (!view.isSettled || !isComplete(view)) return null;
  const outs = eligible.filter(({ raftId }) => raftId !== input.leader);
  const found = bestExchange(eligible, outs, promotable, byAges);
  if (found === null) return null;
  const kept = eligible.filter((voter) => voter !== found.out);
  return changeVoters(view, ids([...kept, found.in]), "unbalanced");
}

/** Whether the cluster has the right number of voters, and all are alive and may remain voters. */
export function isComplete({ eligible, ineligible, leaderRemoval, target }: Survey): boolean {
  const isStaffed = ineligible.length === 0 && leaderRemoval === null && eligible.length === target;
  return isStaffed && eligible.every(({ alive }) => alive);
}

/**
 * Compares two exchanges of a voter for a standby. Prefers to remove the voter that came up last,
 * and then to add the standby that came up first.
 */
export function byAges(
  a: Exchange<Candidate, Candidate>,
  b: Exchange<Candidate, Candidate>,
): number {
  return byAge(b.out, a.out) || byAge(a.in, b.in);
}

function pick(view: Survey, count: number, around: readonly Candidate[]): Candidate[] {
  return pickSpread(view.promotable, around, count, byAge);
}

function aliveLearners({ learners }: Survey): number {
  return learners.filter(({ alive }) => alive).length;
}

function ids(candidates: readonly Candidate[]): RaftId[] {
  return candidates.map(({ raftId }) => raftId);
}
