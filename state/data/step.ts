import type { Fault } from "../../lib/errors.ts";

/*
 * Operations on data, clones and take-overs go through their phases in the same way. A pure
 * function gives the verdict on a record. The manager proposes a step unless that says `wait`
 * (scheduler/data/steps.ts), and `apply` asks the same function again (state/apply/step.ts).
 */

/** Whether a record may leave its phase. */
export type Verdict<Failure = Fault> =
  | { readonly kind: "go" }
  /** `reason` completes "It waits for". It is null if nodes are at work. */
  | { readonly kind: "wait"; readonly reason: string | null }
  | { readonly kind: "fail"; readonly failure: Failure };

export const GO: Verdict<never> = { kind: "go" };
export const WAIT: Verdict<never> = { kind: "wait", reason: null };

export function goIf(isDue: boolean): Verdict<never> {
  return isDue ? GO : WAIT;
}

export function fail<Failure>(failure: Failure): Verdict<Failure> {
  return { kind: "fail", failure };
}
