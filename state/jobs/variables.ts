import { type Fault, fault } from "../../lib/errors.ts";
import type { Config } from "../configs/config.ts";

/*
 * A change of a job's variables that was deployed has a revision. Each version of the job names the
 * revision that it runs with, so a rollback takes the later changes back. See decision 0152.
 */

/** The label of the variables' secret that has the revision in effect. It outlasts the job. */
export const REVISION_LABEL = "revision";

export function revisionOf({ labels }: Pick<Config, "labels">): number {
  return Number(labels?.[REVISION_LABEL] ?? 0);
}

export function variablesChanged(job: string): Fault {
  const message = `The variables of job "${job}" have changed meanwhile, so nothing was deployed`;
  return fault("version-mismatch", message, "Run the command again.", { job });
}
