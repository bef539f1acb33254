import { type Job, retryVersion } from "../../state/job.ts";
import { isTerminal, type Task } from "../../state/task.ts";
import type { Run } from "../../state/timetable.ts";

/** Whether the task does the work that its slot has now. Without a schedule there is no `run`. */
export function isAtWork(job: Job, task: Task, run: Run | undefined): boolean {
  if (run === undefined) return task.version >= (job.serviceVersions[task.service] ?? job.version);
  // Runs count from 1 again if the service has had no schedule in between.
  return task.run === run.number && task.createdAtMs >= run.startedAtMs;
}

/** Returns how the work of a batch slot has ended, by its newest task. Null if it has not. */
export function resultOf(
  job: Job,
  task: Task | undefined,
  run: Run | undefined,
): "complete" | "failed" | null {
  if (task === undefined || !isTerminal(task.state) || !isAtWork(job, task, run)) return null;
  if (task.mustRestart === true) return null;
  if (task.state === "complete") return "complete";
  // A new version of the job tries failed work again. With a schedule, the next run does that.
  if (run === undefined && task.version < retryVersion(job, task.service)) return null;
  if (task.state === "stopped" && task.preempted !== undefined) return null;
  const wasInterrupted = task.state === "stopped" && task.startedAtMs !== null;
  if (wasInterrupted && task.spec.restart.condition === "none") return "failed";
  return task.state === "failed" || task.isOverdue === true ? "failed" : null;
}
