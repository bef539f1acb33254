import type { ConfChangeSingle } from "../membership.ts";
import type { RaftId } from "../message.ts";
import {
  bestExchange,
  compareDomainLoad,
  domainLoad,
  firstPerDomain,
  pickSpread,
} from "../../lib/failure-domains.ts";
import { STANDBYS } from "./limits.ts";
import {
  awayMs,
  byAge,
  type Candidate,
  isStable,
  type Removal,
  failureTolerance,
  type AutopilotDecision,
  type Survey,
} from "./survey.ts";
import { byAges, isComplete } from "./voters.ts";

/**
 * Applies the rules for standbys. A standby that is away is not replaced at once, because it may
 * return soon and still has most of the log. It is replaced after the same time as a voter, if
 * another node can take its place.
 */
export function decideStandbys(view: Survey): AutopilotDecision | null {
  if (failureTolerance(view, view.input.membership.voters) < 0) return null;
  return fillStandbys(view) ?? exchangeStandby(view);
}

/**
 * Adds missing standbys and removes unsuitable or unneeded ones. One change can do all of this,
 * because no quorum depends on standbys.
 */
function fillStandbys(view: Survey): AutopilotDecision | null {
  const { nowMs, settings } = view.input;
  const wanted = wantedStandbys(view);
  const isAway = (node: Candidate): boolean => awayMs(node, nowMs) >= settings.replaceAfterMs;
  const kept = view.learners.filter((node) => !isAway(node));
  const away = view.learners.filter(isAway).toSorted(byAge);
  const additions = pickSpread(
    view.spares,
    [...view.eligible, ...kept],
    wanted - kept.length,
    byAge,
  );
  const room = Math.max(0, wanted - kept.length - additions.length);
  const dropped = away.slice(0, Math.max(0, away.length - room));
  const surplus = hasOpenSeat(view) ? [] : leastUseful(view, kept, kept.length - wanted);
  const leaves: Removal[] = [
    ...view.ineligibleLearners,
    ...dropped.map(({ raftId, sinceMs }) => {
      return { id: raftId, cause: { kind: "away", ms: nowMs - sinceMs } } as const;
    }),
    ...surplus.map(({ raftId }) => ({ id: raftId, cause: { kind: "surplus" } }) as const),
  ];
  return changeStandbys(
    view,
    additions.map(({ raftId }) => raftId),
    leaves,
  );
}

/** Whether the cluster needs a new voter. */
function hasOpenSeat({ eligible, ineligible, leaderRemoval, away, target }: Survey): boolean {
  return (
    eligible.length < target || ineligible.length > 0 || leaderRemoval !== null || away.length > 0
  );
}

/**
 * How many learners the cluster needs: the standbys, and one for each missing voter. It needs more
 * if it is waiting for a new voter and none of the current learners has caught up in time.
 */
function wantedStandbys(view: Survey): number {
  const open = Math.max(0, view.target - view.input.membership.voters.length);
  const isTaught = view.learners.some(({ alive }) => alive);
  const isStuck = hasOpenSeat(view) && isTaught && view.promotable.length === 0 && view.isSettled;
  return STANDBYS + open + (isStuck ? STANDBYS : 0);
}

/**
 * Replaces a standby with a node that could later spread the voters better over the failure
 * domains.
 */
function exchangeStandby(view: Survey): AutopilotDecision | null {
  if (!view.isSettled || !isComplete(view)) return null;
  const { leader, nowMs } = view.input;
  const outs = view.eligible.filter(({ raftId }) => raftId !== leader);
  // If a learner can already improve the spread, it will soon become a voter, and no other standby
  // is needed.
  if (bestExchange(view.eligible, outs, view.learners, byAges) !== null) return null;
  const stable = view.spares.filter((node) => isStable(node, nowMs));
  const found = bestExchange(view.eligible, outs, firstPerDomain(stable, byAge), byAges);
  const [out] = leastUseful(view, view.learners, 1);
  if (found === null || out === undefined) return null;
  return changeStandbys(
    view,
    [found.in.raftId],
    [{ id: out.raftId, cause: { kind: "unbalanced" } }],
  );
}

/**
 * Chooses the `count` learners to remove: first dead ones, then those without the full log, then
 * those in the same failure domains as others.
 */
function leastUseful(
  { eligible }: Survey,
  learners: readonly Candidate[],
  count: number,
): Candidate[] {
  const left = [...learners];
  const found: Candidate[] = [];
  while (found.length < count) {
    const around = [...eligible, ...left];
    const next = left.toSorted(
      (a, b) =>
        Number(a.alive) - Number(b.alive) ||
        Number(a.caughtUp) - Number(b.caughtUp) ||
        compareDomainLoad(domainLoad(b, around), domainLoad(a, around)) ||
        byAge(b, a),
    )[0];
    if (next === undefined) break;
    left.splice(left.indexOf(next), 1);
    found.push(next);
  }
  return found;
}

function changeStandbys(
  view: Survey,
  additions: readonly RaftId[],
  removals: readonly Removal[],
): AutopilotDecision | null {
  if (additions.length + removals.length === 0) return null;
  const changes: ConfChangeSingle[] = [
    ...removals.map(({ id }) => ({ op: "remove", id }) as const),
    ...additions.map((id) => ({ op: "add-learner", id }) as const),
  ];
  const reason = { tier: "standby", removals, additions, target: STANDBYS } as const;
  return { kind: "change", change: { changes }, reason };
}
