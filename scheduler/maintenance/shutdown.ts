import type { Millis } from "../../lib/millis.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { NodeRecord } from "../../state/nodes/node-record.ts";
import { primariesOf } from "../../state/schemas/services/sidecar.ts";
import { isBegunStep } from "../../state/jobs/steps.ts";
import { isBatch, isGlobal } from "../../state/services/slots.ts";
import { HANDOVER_MS } from "../../state/tasks/maintenance.ts";
import { isTerminal, isUp, type Task } from "../../state/tasks/task.ts";
import { NodePool } from "../placement/node-pool.ts";
import { Obstacles, replacementOf } from "./obstacles.ts";
import type { Job } from "../../state/jobs/job.ts";
import { recordsIn, setsOn, switchOf } from "../../state/data/mirror-sets.ts";
import { wantsSwitch } from "../data/mirror-moves.ts";
import type { MirrorSet } from "../../state/data/records.ts";

/**
 * Whether a task stays on a machine that shuts down, although a drain would move it. Its anonymous
 * volumes would stay behind, or its service waits for lost nodes anyway.
 */
export function waitsForBoot(job: Job, { hasVolumes, service }: Task): boolean {
  const wanted = job.spec.services.find(({ name }) => name === service);
  return hasVolumes === true || wanted?.replaceAfterMs !== undefined;
}

/** Whether a shutdown may go on, because no task can still move or end, or after HANDOVER_MS. */
export function hasHandedOver(state: ClusterState, node: NodeRecord, now: Millis): boolean {
  if (now >= (node.shutdown?.sinceMs ?? 0) + HANDOVER_MS) return true;
  if (setsOn(state, node.id).some((set) => isHandingOver(state, set, node))) return false;
  let pool: NodePool | null = null;
  const obstacles = new Obstacles(state, () => (pool ??= new NodePool(state, new Map())));
  return !state.tasksOfNode(node.id).some((task) => isAwaited(state, obstacles, task));
}

/** The owner waits for its switch, and the mirror until the owner no longer needs its answers. */
function isHandingOver(state: ClusterState, set: MirrorSet, { id }: NodeRecord): boolean {
  if (set.owner !== id) return set.mirror?.node === id;
  const isSwitching = switchOf(state, set) !== undefined;
  return isSwitching || (wantsSwitch(state, set) && recordsIn(state, set.id).length > 0);
}

function isAwaited(state: ClusterState, obstacles: Obstacles, task: Task): boolean {
  const [job, { spec }] = [state.jobs.get(task.job), task];
  if (job === undefined || isTerminal(task.state)) return false;
  // It finishes its open requests, or its replacement starts only after its end.
  if (task.desired === "stopped") return task.moving !== undefined;
  if (isUp(task) && isBegunStep(job, task)) return true;
  if (!isUp(task) || task.trial === "beside" || waitsForBoot(job, task)) return false;
  if (isBatch(spec) || isGlobal(spec) || primariesOf(spec.options).length > 0) return false;
  if ((task.moveFailure?.retry ?? "now") !== "now") return false;
  const target = replacementOf(state, task)?.node ?? null;
  if (target !== null) return state.nodes.get(target)?.shutdown === undefined;
  return obstacles.of(job, task) === null;
}
