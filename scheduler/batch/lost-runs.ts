import type { ClusterState } from "../../state/cluster.ts";
import type { Job } from "../../state/jobs/job.ts";
import { hasUnknownOutcome, mayHaveBegun } from "../../state/tasks/one-start.ts";
import { isGlobal } from "../../state/services/slots.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { isLive, isTerminal, type Task } from "../../state/tasks/task.ts";
import type { Run } from "../../state/services/timetable.ts";
import { slotsOfRun } from "../slots.ts";
import { isAtWork, taskAtWork } from "../batch-result.ts";

/*
 * A run that waits only for unknown outcomes is stored as failed, so that it holds up no later run.
 * Its tasks go on, and may still make it complete.
 */

/** Returns the state of a run. That of a failed run follows from the present state of its tasks. */
export function runState(
  state: ClusterState,
  job: Job,
  service: ServiceSpec,
  run: Run,
): Run["state"] | "unknown" {
  if (run.state !== "failed") return run.state;
  const tasks = tasksOfRun(state, job, service, run);
  if (tasks.some((task) => hasUnknownOutcome(task, state.nodes))) return "unknown";
  if (tasks.some((task) => mayHaveBegun(task) && !isTerminal(task.state))) return "running";
  // A failed task may have been forgotten, and the nodes of a global service may have changed.
  const slots = isGlobal(service) ? 1 : slotsOfRun(state, job, service, run).size;
  const isComplete = tasks.length >= slots && tasks.every((task) => task.state === "complete");
  return isComplete ? "complete" : "failed";
}

/** Returns the newest task that the run has in each slot. */
export function tasksOfRun(
  state: ClusterState,
  job: Job,
  service: ServiceSpec,
  run: Run,
): readonly Task[] {
  const slots = state.slotsOfJob(job.name).get(service.name)?.values() ?? [];
  return [...slots].flatMap((tasks) => taskAtWork(job, tasks, run) ?? []);
}

/** Whether the task should go on although its run was given up. */
export function belongsToLostRun(job: Job, task: Task, runs: readonly Run[]): boolean {
  if (!isLive(task) || !mayHaveBegun(task)) return false;
  return runs.some((run) => run.state === "failed" && isAtWork(job, task, run));
}
