import type { Fault } from "../../lib/errors.ts";
import { fail, type Verdict } from "../data/step.ts";
import { CHANGED, type Outcome, UNCHANGED } from "../outcome.ts";

/** A step of a record that is still in the phase for which the manager has proposed it. */
interface Step<Failure> {
  /** The failure that the manager has seen, or null. Absent if only `apply` finds it. */
  readonly failure?: Failure | null;
  readonly verdict: () => Verdict<Failure>;
  /** Enters the next phase, or returns why that is impossible. */
  readonly advance: () => Failure | null | void;
  readonly fail: (failure: Failure) => void;
}

/**
 * Takes the step of an operation on data, a clone or a take-over. Other commands may have been
 * logged since its proposal, so it leads forward only if the verdict is still `go`. Giving up is
 * always safe, so a failure that the manager has seen counts.
 */
export function takeStep<Failure = Fault>(step: Step<Failure>): Outcome {
  const verdict = step.failure ? fail(step.failure) : step.verdict();
  // The manager decides about a new obstacle, because it may find another node.
  if (verdict.kind === "wait" || (verdict.kind === "fail" && step.failure === null))
    return UNCHANGED;
  const failure = verdict.kind === "go" ? step.advance() : verdict.failure;
  if (failure) step.fail(failure);
  return CHANGED;
}
