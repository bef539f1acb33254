import type { Fault } from "../../lib/errors.ts";
import type { Outcome } from "../outcome.ts";

/** The outcomes of commands that return no version of a job or config. */
export const UNCHANGED: Outcome = { kind: "done", changed: false, version: null };
export const CHANGED: Outcome = { kind: "done", changed: true, version: null };

export function refused(fault: Fault): Outcome {
  return { kind: "refused", fault };
}
