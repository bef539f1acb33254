import type { Millis } from "../../lib/millis.ts";
import type { ClusterState } from "../../state/cluster.ts";
import { hasData } from "../../state/jobs/first-start.ts";
import type { Job } from "../../state/jobs/job.ts";
import { rulesOf } from "../../state/jobs/rollout.ts";
import { startsFirst } from "../../state/jobs/update-order.ts";
import { FLIGHT_PAUSE_MS, isAvoided } from "../../state/nodes/degradation.ts";
import type { Task } from "../../state/tasks/task.ts";
import { NodeChoice } from "../placement/choice.ts";
import type { NodePool } from "../placement/node-pool.ts";

/* Decides which tasks leave a node that stays degraded. See decision 0135. */

function isFleeing(task: Task | undefined): boolean {
  return task?.moving?.code === "moves" && task.moving.cause === "degraded";
}

/** Whether a new task on a healthy node can take this one's place, without a loss or a gap. */
export function mayFlee(
  state: ClusterState,
  pool: () => NodePool,
  job: Job,
  task: Task,
  now: Millis,
): boolean {
  const { spec, service, createdAtMs } = task;
  if (spec.type !== "service" || hasData(task)) return false;
  if (isFleeing(task)) return true;
  const moving = { code: "moves", cause: "degraded", nodeName: "" } as const;
  if (!startsFirst(job, { ...task, moving }, spec, rulesOf(spec, null).order)) return false;
  const hasFled = task.previous !== null && isFleeing(state.tasks.get(task.previous));
  if (hasFled && now - createdAtMs < FLIGHT_PAUSE_MS) return false;
  const choice = new NodeChoice(
    pool(),
    spec,
    state.slotsOfJob(job.name).get(service)?.values() ?? [],
  );
  return pool().drafts.some((draft) => !isAvoided(draft.record) && choice.fits(draft));
}
