import type { Fault } from "../../lib/errors.ts";
import { sentences } from "../../lib/words.ts";

/** Words the failure of a snapshot as the reason why its release does not go on. */
export function lackOfSnapshot(failure: Fault): Fault {
  return {
    ...failure,
    message: `The release needs a snapshot of the job's data, and cannot have one. ${failure.message}`,
    hint: sentences(failure.hint, "To go on without a snapshot, use `orch run --no-snapshot`"),
  };
}
