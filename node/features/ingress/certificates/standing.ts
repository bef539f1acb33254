import type { IngressCode, IngressProblem } from "../../../../contract/ingress.ts";
import {
  allowedAtMs,
  attemptsAt,
  dueAtMs,
  hourlyLimitEndsAtMs,
  lacksDns,
  LOOKS,
  ownEndsAtMs,
  nextStep,
  type Notes,
  type Situation,
} from "./plan.ts";

export interface Standing {
  /** Why the domain does not get the certificate that it needs. */
  readonly problem: IngressProblem | null;
  /** Null if nothing has failed, or if only the user can help. */
  readonly nextAttemptAtMs: number | null;
}

export const FINE: Standing = { problem: null, nextAttemptAtMs: null };

const SLOW: IngressProblem = {
  message: "The authority has not finished the order yet",
  hint: "orch waits for about an hour, and then orders again.",
};

const MISSING: IngressProblem = {
  message: "The authority does not find the order that it has accepted",
  hint: "That usually passes. orch keeps asking for ten minutes, and then orders again.",
};

const PUBLISHING: IngressProblem = {
  message: "The DNS record for the authority is being published",
  hint: "orch continues when the zone's name servers have it. That can take some minutes.",
};

export const NO_DNS: IngressProblem = {
  message: "The authority issues a wildcard certificate only after a DNS challenge",
  hint: "Run `orch ingress enable --dns PROVIDER --dns-secret SECRET`, with this domain in any --dns-zone. Or add a certificate with `orch cert add`.",
};

const SPENT: IngressProblem = {
  message: "The authority has lost or refused four orders for this domain within an hour",
  hint: "More would reach the authority's limit. orch continues by itself.",
};

const WATCHED = "orch keeps checking the name, and orders as soon as it is right.";

/** An error that has cost no validation counts as a failure after so many more tries. */
const RETRIES = 2;

/** Tells a problem that may still pass by itself from a failure. */
export function codeOf(situation: Situation): IngressCode {
  if (lacksDns(situation)) return "certificate-missing";
  const { authority, record, notes } = situation;
  const { pause, probed } = notes;
  const { order, failure } = attemptsAt(record, authority?.id ?? "");
  const isUnsure =
    order === null
      ? probed?.problem && (probed.isUnreached || probed.atMs === probed.sinceMs)
      : delayOf(notes) !== null && !isSlow(notes);
  const mayPass = pause?.problem ? pause.count < RETRIES : isUnsure;
  // An order that runs despite an earlier failure may still succeed.
  if (order !== null && notes.isPublishing) return "certificate-pending";
  return mayPass && failure === null ? "certificate-pending" : "certificate-failed";
}

function isSlow({ pause }: Notes): boolean {
  return (pause?.count ?? 0) >= LOOKS.slow;
}

/** Why an open order takes longer than usual. */
function delayOf(notes: Notes): IngressProblem | null {
  if (notes.isPublishing) return PUBLISHING;
  if (notes.missingSinceMs !== undefined) return MISSING;
  return isSlow(notes) ? SLOW : null;
}

/** Explains what a domain's certificate waits for. */
export function standingOf(situation: Situation): Standing {
  const { authority, record, notes, nowMs } = situation;
  if (authority === null || !situation.isRouted) return FINE;
  if (lacksDns(situation)) {
    const isSpared = situation.own.some((life) => ownEndsAtMs(life) > nowMs);
    return isSpared ? FINE : { problem: NO_DNS, nextAttemptAtMs: null };
  }
  const attempts = attemptsAt(record, authority.id);
  const { order, failure } = attempts;
  if (order === null && dueAtMs(situation) > nowMs) return FINE;
  const { pause, probed } = notes;
  if (pause?.problem)
    return { problem: pause.problem, nextAttemptAtMs: Math.max(nowMs, pause.untilMs) };
  if (failure?.kind === "limited" && failure.untilMs > nowMs)
    return { problem: failure.problem, nextAttemptAtMs: failure.untilMs };
  const step = nextStep(situation);
  if (step.kind === "wait" && step.problem !== undefined)
    return { problem: step.problem, nextAttemptAtMs: step.untilMs };
  if (order !== null) return { problem: delayOf(notes), nextAttemptAtMs: null };
  const isNews = failure === null || failure.doubt !== probed?.problem?.message;
  const spent = hourlyLimitEndsAtMs(attempts, nowMs) > nowMs ? SPENT : null;
  const problem = (isNews ? probed?.problem : null) ?? failure?.problem ?? spent;
  const atMs = Math.max(nowMs, allowedAtMs(situation, attempts));
  const nextAttemptAtMs = problem === null || atMs === Infinity ? null : atMs;
  if (problem === null || !probed?.problem) return { problem, nextAttemptAtMs };
  const mended = { ...situation, notes: { probed: { ...probed, problem: null } } };
  if (allowedAtMs(mended, attempts) > nowMs) return { problem, nextAttemptAtMs };
  return {
    problem: { ...problem, hint: `${problem.hint} ${WATCHED}`.trim() },
    nextAttemptAtMs: failure === null ? null : nextAttemptAtMs,
  };
}
