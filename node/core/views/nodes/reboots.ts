import {
  nextRebootStep,
  type RebootFacts,
  rebootObstacle,
  runsOn,
  whyNotNow,
} from "../../../../conditions/reboots.ts";
import { inTurns, nextToReboot } from "../../../../scheduler/maintenance/reboot-order.ts";
import type { Condition } from "../../../../contract/conditions.ts";
import type { RebootPlanView, RebootView } from "../../../../contract/maintenance.ts";
import { Obstacles } from "../../../../scheduler/maintenance/obstacles.ts";
import { waitsForBoot } from "../../../../scheduler/maintenance/shutdown.ts";
import { NodePool } from "../../../../scheduler/placement/node-pool.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { rulesOf } from "../../../../state/jobs/rollout.ts";
import { overlaps } from "../../../../state/jobs/overlap.ts";
import type { NodeRecord } from "../../../../state/nodes/node-record.ts";
import { hasOpenReboot } from "../../../../state/nodes/reboots.ts";
import { isBatch, isGlobal } from "../../../../state/services/slots.ts";
import { isUp, type Task } from "../../../../state/tasks/task.ts";
import { inOrder, type QueryContext } from "../answer.ts";
import { obstacleText } from "./maintenance.ts";
import { switchesFrom } from "../../../../scheduler/maintenance/switches.ts";

export function rebootFacts(
  state: ClusterState,
  context: QueryContext,
  conditions: readonly Condition[],
): RebootFacts {
  const { voters, manager, timeMs: now, isHeard = () => true } = context;
  return { state, conditions, voters, manager, now, isSilent: ({ id }) => !isHeard(id) };
}

/** The last requested reboot of each node that has had one. */
export function listReboots(facts: RebootFacts): readonly RebootView[] {
  const nodes = inOrder(facts.state.nodes.values());
  const due = nextToReboot(facts, nodes.filter(hasOpenReboot));
  const next = due && nextRebootStep(facts, due);
  return nodes.flatMap(({ id: node, name, reboot }) => {
    if (reboot === undefined) return [];
    const message = next?.kind === "wait" && next.node === node ? next.reason : reboot.cause;
    return { node, name, index: reboot.index, phase: reboot.phase, message };
  });
}

/**
 * Says for each node what its reboot would cost now. The ingress is judged outside the core.
 * `chosen`: the ids of the nodes that get a turn. Without it, all do.
 */
export function planReboots(
  facts: RebootFacts,
  chosen?: readonly string[],
): readonly RebootPlanView[] {
  const { state, voters } = facts;
  const pool = new NodePool(state, new Map());
  const obstacles = new Obstacles(state, () => pool);
  const nodes = inOrder(state.nodes.values());
  const turns = [
    ...inTurns(
      facts,
      nodes.filter(({ id }) => chosen?.includes(id) ?? true),
    ),
  ];
  return nodes.map((node) => {
    const isOnlyVoter = voters.size === 1 && voters.has(node.raftId);
    const tasks = isOnlyVoter ? [...state.tasks.values()] : state.tasksOfNode(node.id);
    const pauses = tasks.flatMap((task) => {
      if (!isUp(task) || isBatch(task.spec)) return [];
      const reason =
        isOnlyVoter && task.spec.partition === "at-most-one"
          ? "`at-most-one` tasks stop without a quorum"
          : whyPaused(state, obstacles, node, task);
      return reason === null ? [] : [[`${task.job}.${task.service}`, reason] as const];
    });
    return {
      node: node.id,
      name: node.name,
      turn: turns.includes(node) ? turns.indexOf(node) + 1 : null,
      obstacle: rebootObstacle(facts, node, false),
      delay: whyNotNow(facts, node),
      runs: runsOn(state, node),
      pauses: Array.from(new Map(pauses), ([service, reason]) => ({ service, reason })),
    };
  });
}

/** Why the task's service has no task while the node reboots. Null if it has one. */
function whyPaused(
  state: ClusterState,
  obstacles: Obstacles,
  node: NodeRecord,
  task: Task,
): string | null {
  const job = state.jobs.get(task.job);
  if (job === undefined || task.node !== node.id) return null;
  const replicas = [...(state.slotsOfJob(task.job).get(task.service)?.values() ?? [])].flat();
  if (replicas.some((other) => other.node !== node.id && isUp(other)))
    return task.isActive === true ? "another replica must become active" : null;
  if (isGlobal(task.spec)) return "it runs on no other node";
  const own = switchesFrom(state, node).find(({ tasks }) => tasks.includes(task));
  if (own !== undefined) return `it restarts on ${own.heir.name}, which has the mirror of its data`;
  const obstacle = obstacles.of(job, task);
  if (obstacle !== null) return obstacleText(state, node, obstacle);
  if (waitsForBoot(job, task))
    return task.hasVolumes === true ? `it has volumes on ${node.name}` : "it has `replace_after`";
  const moving = { code: "moves", cause: "shutdown", nodeName: node.name } as const;
  return overlaps(job, { ...task, moving }, task.spec, rulesOf(task.spec, null).order)
    ? null
    : "it stops before its replacement starts";
}
