import type { Tally } from "../../state/jobs/canary.ts";

/* Compares the errors of a canary with those of the old version. Decision 0111 has the reasons. */

/** A pass needs this many good answers of the canary, and as many requests to the old version. */
export const ENOUGH_REQUESTS = 100;
/** Fewer errors may be a cold start. */
const ENOUGH_ERRORS = 5;
/** However often it is looked at, a canary that is no worse reaches this once in so many runs. */
const PROOF = 200;
/** Above this, a canary whose rate of errors is higher by DOUBTFUL_RATE needs more requests. */
const DOUBT = 3;
const DOUBTFUL_RATE = 0.01;
/** By how much a bad release may multiply the chance of an error. */
const FACTORS = [1.1, 1.5, 3, 10, 100] as const;

export function verdictOn(tally: Tally, percent: number): "worse" | "no-worse" | "too-few" {
  const { canary, old } = tally;
  const evidence = evidenceAgainst(tally, percent);
  if (canary.errors >= ENOUGH_ERRORS && evidence >= ln(PROOF)) return "worse";
  if (Math.min(canary.requests - canary.errors, old.requests) < ENOUGH_REQUESTS) return "too-few";
  const excess = canary.errors / canary.requests - old.errors / old.requests;
  return evidence >= ln(DOUBT) && excess > DOUBTFUL_RATE ? "too-few" : "no-worse";
}

/** Whether both versions have failed most of the requests between two tallies. */
export function isOutage(before: Tally, after: Tally): boolean {
  const failsMost = (side: keyof Tally): boolean =>
    2 * (after[side].errors - before[side].errors) >= after[side].requests - before[side].requests;
  return (
    after.old.errors - before.old.errors >= ENOUGH_ERRORS && failsMost("old") && failsMost("canary")
  );
}

/**
 * The logarithm of a likelihood ratio. If both versions are equal, each error hits the canary with
 * the chance that any request does, whatever the rate of errors is. So an outage proves nothing.
 */
function evidenceAgainst({ canary, old }: Tally, percent: number): number {
  // Sticky visitors lower the canary's part of all requests, but not of those without a cookie.
  const share = Math.max(percent / 100, canary.requests / (canary.requests + old.requests || 1));
  const errors = canary.errors + old.errors;
  const logRatio = (factor: number): number =>
    canary.errors * ln(factor) - errors * ln(1 + share * (factor - 1));
  return Math.max(...FACTORS.map(logRatio)) - ln(FACTORS.length);
}

/** Exact to five digits. Unlike that of `Math`, its result is the same on every machine. */
function ln(value: number): number {
  let root = value;
  for (let step = 0; step < 20; step++) root = Math.sqrt(root);
  return (root - 1) * (1 << 20);
}
