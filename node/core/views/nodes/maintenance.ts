import { present } from "../../../../lib/assert.ts";
import type { Millis } from "../../../../lib/millis.ts";
import { someInWords } from "../../../../lib/words.ts";
import { isWanted } from "../../../../scheduler/maintenance/departures.ts";
import { type Obstacle, Obstacles } from "../../../../scheduler/maintenance/obstacles.ts";
import { planRebalance } from "../../../../scheduler/maintenance/rebalance.ts";
import { dataMounts } from "../../../../state/tasks/volume.ts";
import { NodePool } from "../../../../scheduler/placement/node-pool.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { slotName } from "../../../../state/ids.ts";
import { mayReturnTo } from "../../../../state/tasks/maintenance.ts";
import { isEmptying, type NodeRecord } from "../../../../state/nodes/node-record.ts";
import { runsToItsEnd } from "../../../../state/jobs/steps.ts";
import { isGlobal } from "../../../../state/services/slots.ts";
import { isTerminal, isUp, type Task } from "../../../../state/tasks/task.ts";
import { leftBehind } from "../data/left-behind.ts";
import type { DrainTaskView, DrainView, RebalanceView } from "../../../../contract/maintenance.ts";
import { departureSteps, failedStep, finalFailure, replacementText, type Step } from "./moves.ts";
import { missingCopies } from "./missing-copies.ts";
import { messageText } from "../reason.ts";
import { holdOn, holdText } from "../../../../state/data/disruption.ts";
import { freeingText, tiesInWords } from "../../../../state/data/ties.ts";
import { switchesFrom } from "../../../../scheduler/maintenance/switches.ts";
import { missingMirrors, switchText } from "./mirror-moves.ts";
import { recordsIn } from "../../../../state/data/mirror-sets.ts";

/** Says what a drain does with each task of the node, or would do if it began now. */
export function drainView(state: ClusterState, node: NodeRecord): DrainView {
  const pool = new NodePool(state, new Map());
  const obstacles = new Obstacles(state, () => pool);
  const switches = switchesFrom(state, node);
  const stepOf = (task: Task): Step => {
    if (task.desired === "stopped" || isTerminal(task.state)) return { step: "stops", message: "" };
    if (runsToItsEnd(state.jobs.get(task.job), task)) return { step: "finishes", message: "" };
    if (isGlobal(task.spec)) return { step: "last", message: "" };
    const failed = failedStep(state, node, task);
    if (failed !== null) return failed;
    const own = switches.find(({ tasks }) => tasks.includes(task));
    if (own !== undefined) return { step: "moves", message: switchText(state, own) };
    const obstacle = obstacles.of(present(state.jobs.get(task.job), "a task has a job"), task);
    const hold = holdOn(state, task);
    const wait = hold && `it waits for ${holdText(task, hold)}`;
    if (obstacle === null)
      return { step: "moves", message: replacementText(state, task) || (wait ?? "") };
    const message = obstacleText(state, node, obstacle);
    if (node.emptyByMs === undefined) return { step: "stays", message };
    return { step: "stops", message: wait ?? message };
  };
  const live = state
    .tasksOfNode(node.id)
    .filter((task) => (isTerminal(task.state) ? mayReturn(state, node, task) : !task.isCheck));
  const left = departureSteps(state, node).filter(([task]) => !live.includes(task));
  const behind = leftBehind(state, node, obstacles);
  const mirrored = switches.flatMap(({ set, heir }) =>
    recordsIn(state, set.id).map(({ name }) => ({ name, to: heir.name })),
  );
  const steps = [...live.map((task) => [task, stepOf(task)] as const), ...left];
  return {
    node: node.id,
    name: node.name,
    availability: isEmptying(node) ? "draining" : (node.availability ?? "active"),
    tasks: steps.map(([task, step]) => ({ ...namesOf(task), ...step })),
    ...(behind.length > 0 && { leftBehind: behind }),
    ...(mirrored.length > 0 && { mirrored }),
    missingCopies: [...missingCopies(state, node), ...missingMirrors(state, node)],
  };
}

/** Whether an ended task is about to be replaced, perhaps on this node. It is not empty then. */
function mayReturn(state: ClusterState, node: NodeRecord, task: Task): boolean {
  if ((task.hasTurn !== true && task.mustRestart !== true) || !isWanted(state, task)) return false;
  const slot = state.tasksOfSlot(task.job, task.service, task.slot);
  return slot.at(-1) === task && mayReturnTo(node, slot);
}

export function obstacleText(state: ClusterState, node: NodeRecord, obstacle: Obstacle): string {
  if (obstacle.code === "data") return `its volume ${obstacle.volume} is on ${node.name}`;
  if (obstacle.code === "tie")
    return `it is tied to ${node.name} by ${tiesInWords(obstacle.ties)}; ${freeingText(obstacle.ties)}`;
  if (obstacle.code === "files")
    return `no other node has ${someInWords(obstacle.paths) || "its files"}; if you have copied the files, run the job again`;
  if (obstacle.code === "group")
    return "it can move only together with the services that share its network or containers";
  if (obstacle.code === "primary")
    return `it uses the container of ${obstacle.service}, which cannot move`;
  return isEmptying(node) ? messageText(obstacle, state) : "no other node fits";
}

/** The rebalance plan for one job, or for all if `job` is null. */
export function rebalanceView(state: ClusterState, job: string | null, now: Millis): RebalanceView {
  const jobs = job === null ? [...state.jobs.values()] : state.jobs.inOrder(new Set([job]));
  const tasks = jobs.flatMap(({ name }) => state.tasksOfJob(name));
  const failed = tasks.flatMap((task) => {
    const message = isTerminal(task.state) ? null : finalFailure(state, task);
    return message === null ? [] : { ...namesOf(task), message };
  });
  const moves = planRebalance(state, jobs, now);
  const crowded = state.nodes.size > 1 ? crowdedWithVolumes(tasks) : [];
  return {
    moves: moves.map(({ task, from, to }) => ({ ...namesOf(task), from: from.name, to: to.name })),
    moving: tasks.filter((task) => isRebalanced(state, task)).map(({ id }) => id),
    ...(failed.length > 0 && { failed }),
    ...(crowded.length > 0 && { crowded }),
  };
}

function crowdedWithVolumes(tasks: readonly Task[]): readonly string[] {
  const held = tasks.filter(
    (task) =>
      task.hasVolumes === true && isUp(task) && dataMounts(task.job, task.spec).length === 0,
  );
  return [...Map.groupBy(held, ({ job, service }) => `${job}.${service}`)]
    .filter(
      ([, own]) =>
        new Set(own.map(({ node }) => node)).size < new Set(own.map(({ slot }) => slot)).size,
    )
    .map(([name]) => name);
}

/** Whether a rebalance has marked the task, and its replacement has not passed its trial yet. */
function isRebalanced(state: ClusterState, task: Task): boolean {
  const { moving, job, service, slot } = task;
  if (moving?.code !== "moves" || moving.cause !== "rebalance") return false;
  if (!isTerminal(task.state)) return true;
  if (task.hasTurn !== true || !isWanted(state, task)) return false;
  const current = state.tasksOfSlot(job, service, slot).at(-1);
  return current?.movedFrom === task.node && current.moveFailure?.retry !== "later";
}

function namesOf({ id, job, service, slot }: Task): Pick<DrainTaskView, "task" | "slot"> {
  return { task: id, slot: slotName(job, service, slot) };
}
