import { fault, OrchError } from "../../lib/errors.ts";
import type { JobView } from "../../contract/jobs.ts";
import { print } from "./output.ts";

/** Returns a line for each running rollout of the job. */
export function rolloutProgress({ services }: JobView): readonly string[] {
  return services.flatMap(({ name, rollout }) =>
    rollout?.state === "running" ? `${name}: ${rollout.message}` : [],
  );
}

/**
 * Returns an error if a rollout that `version` of the job has started is paused, or was rolled
 * back. Null while a rollback still runs, because the user wants to know how it ends.
 */
export function rolloutError(job: JobView, version: number): OrchError | null {
  const rollouts = job.services.flatMap(({ name, rollout }) =>
    rollout === undefined ? [] : { name, ...rollout },
  );
  if (rollouts.some(({ kind, state }) => kind === "rollback" && state === "running")) return null;
  const failed = rollouts.filter((each) =>
    each.state === "paused"
      ? each.version >= version
      : each.kind === "rollback" && each.failure !== null && each.version > version,
  );
  if (failed.length === 0) return null;
  const isPaused = failed.some(({ state }) => state === "paused");
  const lines = [
    `The update of job ${job.name} has failed, and ${isPaused ? "is paused" : "was rolled back"}`,
    ...failed.map(({ name, message, failure }) => `  ${name}: ${message}; ${failure ?? ""}`),
  ];
  const next = isPaused ? waysOn(job) : "Correct the file, and run it again.";
  const hint = `\`orch ps --all ${job.name}\` lists the failed task, and \`orch logs TASK\` shows its output. ${next}`;
  return new OrchError(
    fault("rollout-failed", lines.join("\n"), hint, { job: job.name, rollouts: failed }),
  );
}

function waysOn({ name }: JobView): string {
  return `\`orch run\` tries again, with the same or a corrected file. \`orch rollback ${name}\` goes back.`;
}

/** Prints the rollouts that are not done, or had a failure. */
export function printRollouts(job: JobView): void {
  const lines = job.services.flatMap(({ name, rollout }) => {
    if (rollout === undefined || (rollout.state === "done" && rollout.failure === null)) return [];
    return `${name}: ${rollout.message}${rollout.failure === null ? "" : `; ${rollout.failure}`}`;
  });
  if (job.services.some(({ rollout }) => rollout?.state === "paused")) lines.push(waysOn(job));
  if (lines.length > 0) for (const line of ["", ...lines]) print(line);
}

/**
 * Returns the hint for a wait that has timed out. During a rollout it does not suggest `orch stop`,
 * because the job still serves its users.
 */
export function timeoutHint(job: JobView): string {
  const { name } = job;
  return rolloutProgress(job).length > 0
    ? `Only the wait has ended, and the rollout goes on. \`orch job status ${name}\` shows its state.`
    : `The cluster keeps trying to start it. \`orch job status ${name}\` shows its state. To stop the job, run \`orch stop ${name}\`.`;
}
