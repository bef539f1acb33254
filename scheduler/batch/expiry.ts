import type { Millis } from "../../lib/millis.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { Job } from "../../state/jobs/job.ts";
import { isTerminal } from "../../state/tasks/task.ts";

/** A user whose connection broke has this long to read the output and the exit code. */
const KEPT_MS = 3_600_000;

/**
 * Returns when the job of a one-off command is removed, if its client has not done that. Null for
 * other jobs, and while the command may run, which its deadline limits.
 */
export function expiresAt(state: ClusterState, job: Job): Millis | null {
  if (job.spec.services[0]?.oneOff === undefined || job.removing) return null;
  const started = state.tasksOfJob(job.name).filter(({ released }) => released !== null);
  if (started.some((task) => !isTerminal(task.state))) return null;
  return Math.max(job.createdAtMs, ...started.map((task) => task.finishedAtMs ?? 0)) + KEPT_MS;
}
