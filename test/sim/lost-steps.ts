import { outcomeText } from "../../node/core/views/tasks/one-start.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { Job } from "../../state/jobs/job.ts";
import { hasLostOutcome, isSpentStep } from "../../state/tasks/one-start.ts";
import { isLive, type Task } from "../../state/tasks/task.ts";
import { awaitedSteps } from "./convergence.ts";
import { managerBut } from "./partition-drills.ts";
import type { SimWorld } from "./world.ts";

const TIMEOUT_MS = 2_000;

/**
 * Does what the manual tells a user whose services wait for a step that its node has ended: runs it
 * again with `orch task restart`. The cluster must then converge without a further excuse.
 */
export function restartLostSteps(world: SimWorld): void {
  const manager = managerBut(world, null);
  const state = manager?.node?.replica.state;
  if (state === undefined) return;
  for (const job of state.jobs.values())
    for (const { id: task } of lostSteps(state, job)) {
      world.say(`a user restarts the step ${task} of ${job.name}`);
      const command = { kind: "task-restart", task } as const;
      manager?.request({ kind: "write", key: `step-${task}`, command }, TIMEOUT_MS, () => {});
    }
}

/**
 * The user acts only after the cluster has recorded the failure, has ended its rollouts, and has
 * named the command. An earlier restart would hide that the cluster fails to do one of these.
 */
export function lostSteps(state: ClusterState, job: Job): readonly Task[] {
  if (job.rollouts?.some((rollout) => rollout.state === "running") === true) return [];
  const live = state.tasksOfJob(job.name).filter(isLive);
  return [...new Set(live.flatMap((task) => awaitedSteps(state, job, task)))].filter(
    (step) =>
      job.failedSteps?.some(({ task }) => task === step.id) === true &&
      (isEvicted(step) ||
        (hasLostOutcome(step, state.nodes) &&
          outcomeText(state, step)?.includes(`orch task restart ${step.id}`) === true)),
  );
}

/** Whether the step was stopped after its one start, because its node had to become empty. */
function isEvicted(step: Task): boolean {
  return step.state === "stopped" && step.moving !== undefined && isSpentStep(step);
}
