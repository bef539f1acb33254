import type { ClusterState } from "../state/cluster.ts";
import { type Job, retryVersion, serviceVersion } from "../state/jobs/job.ts";
import { hasLostOutcome, hasOneStart, hasUnknownOutcome } from "../state/tasks/one-start.ts";
import { isAskedAgain } from "../state/jobs/second-starts.ts";
import { isTerminal, type Task } from "../state/tasks/task.ts";
import type { Run } from "../state/services/timetable.ts";

/** Whether the task does the work that its slot has now. Without a schedule there is no `run`. */
export function isAtWork(job: Job, task: Task, run: Run | undefined): boolean {
  if (run === undefined) return task.version >= serviceVersion(job, task.service);
  // Runs count from 1 again if the service has had no schedule in between.
  return task.run === run.number && task.createdAtMs >= run.startedAtMs;
}

/** Returns the newest of a slot's tasks that does the slot's present work, or that of the run. */
export function taskAtWork(
  job: Job,
  tasks: readonly Task[],
  run: Run | undefined,
): Task | undefined {
  return tasks.findLast((task) => isAtWork(job, task, run));
}

/**
 * Returns how the work of a batch slot has ended, by its newest task. Null if it has not. `unknown`
 * may still turn into any other result.
 */
export function resultOf(
  { nodes }: ClusterState,
  job: Job,
  task: Task | undefined,
  run: Run | undefined,
): "complete" | "failed" | "unknown" | null {
  if (task === undefined || !isAtWork(job, task, run) || task.mustRestart === true) return null;
  if (hasUnknownOutcome(task, nodes)) return "unknown";
  if (!isTerminal(task.state)) return null;
  if (task.state === "complete") return "complete";
  const wasInterrupted = task.state === "stopped" && task.startedAtMs !== null;
  const hasUsedItsStart =
    hasLostOutcome(task, nodes) ||
    (hasOneStart(task) && (wasInterrupted || task.state === "failed"));
  // A new version of the job tries failed work again. With a schedule, the next run does that.
  const isRetried = run === undefined && task.version < retryVersion(job, task.service);
  if (hasUsedItsStart) return isRetried && isAskedAgain(job, task) ? null : "failed";
  if (isRetried || (task.state === "stopped" && task.preempted !== undefined)) return null;
  return task.state === "failed" || task.isOverdue === true ? "failed" : null;
}
