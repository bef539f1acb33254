import { fault } from "../../lib/errors.ts";
import type { Command, Envelope } from "../command.ts";
import { isolationOf } from "../data/clones.ts";
import { ownsClone } from "../git/repository.ts";
import { type Outcome, refused } from "../outcome.ts";
import type { Tables } from "../tables/tables.ts";
import { deployedJob } from "./jobs/deployments.ts";
import { supersede, update } from "./git/runs.ts";

const ROLLBACKS: ReadonlySet<Command["kind"]> = new Set<Command["kind"]>([
  "job-rollback",
  "service-rollback",
  "snapshot-restore",
]);

/** Applies a command. If that deploys a job with a branch, the branch's record follows. */
export function withBranch(
  tables: Tables,
  { command, token }: Envelope,
  apply: () => Outcome,
): Outcome {
  const job = command.kind === "snapshot-restore" ? command.job : deployedJob(command);
  const branch = job === null ? undefined : tables.branches.rows.get(job);
  if (branch === undefined) return apply();
  const run = branch.runs.find((each) => each.token === token);
  const isReserved =
    ownsClone(branch, isolationOf(tables.data, branch.job)) && !tables.jobs.rows.has(branch.job);
  // The job would be deleted with the branch.
  if (isReserved && run === undefined) {
    const message = `The name ${job} belongs to a preview of ${branch.of}`;
    return refused(fault("conflict", message, "Choose another name.", { job }));
  }
  const outcome = apply();
  if (outcome.kind === "refused") return outcome;
  const version = tables.jobs.rows.get(branch.job)?.version ?? null;
  if (run !== undefined) update(tables, branch, run, { status: "deploying", version, cause: "" });
  else if (ROLLBACKS.has(command.kind)) {
    tables.branches.put({ ...branch, isHeld: true });
    supersede(tables, branch);
  }
  return outcome;
}
