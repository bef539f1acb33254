import type { Millis } from "../../lib/millis.ts";
import { type SickTask, NO_ANSWER } from "../../state/ingress/answers.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { databasesOf, lacksDatabase } from "../databases.ts";
import { hasData } from "../../state/jobs/first-start.ts";
import type { Job } from "../../state/jobs/job.ts";
import { counts, isOutdated, openRollout, rulesOf } from "../../state/jobs/rollout.ts";
import { startsFirst } from "../../state/jobs/update-order.ts";
import { isSickMove } from "../../state/tasks/maintenance.ts";
import type { Task } from "../../state/tasks/task.ts";

/* Decides when a task that fails its visitors is replaced. See decision 0133. */

/** By how many earlier tasks of the slot were replaced for the same reason. */
const SICK_FOR_MS = [60_000, 300_000, 1_800_000] as const;
const RETRY_MS = { least: 60_000, most: 3_600_000 } as const;

/** Whether a new task can take this one's place without a loss of data or a gap. */
function isReplaceable(job: Job, service: ServiceSpec, task: Task): boolean {
  if (hasData(task) || service.restart.condition === "none") return false;
  // The new task may get the same node, so it needs what an update needs.
  const { moving: _mark, ...unmarked } = task;
  return startsFirst(job, unmarked, service, rulesOf(service, null).order);
}

export function needsReplacement(
  state: ClusterState,
  job: Job,
  task: Task,
  { siblings, status, forMs }: SickTask,
  now: Millis,
): boolean {
  // The errors of a single replica may be those of its database.
  if (siblings !== "work" && (siblings !== "none" || status !== NO_ANSWER)) return false;
  if (!counts(task) || isOutdated(job, task) || openRollout(job, task.service) !== null)
    return false;
  const service = job.spec.services.find(({ name }) => name === task.service);
  if (!service || lacksDatabase(databasesOf(state, job, service))) return false;
  const earlier = state
    .tasksOfSlot(task.job, task.service, task.slot)
    .filter((each) => each !== task && isSickMove(each)).length;
  if (forMs < (SICK_FOR_MS[earlier] ?? RETRY_MS.most) || !isReplaceable(job, service, task))
    return false;
  const { atMs = -Infinity } = task.moveFailure ?? {};
  return now - atMs >= Math.min(RETRY_MS.most, Math.max(RETRY_MS.least, forMs / 2));
}
