import type { Millis } from "../../lib/millis.ts";
import type { ClusterState } from "../../state/cluster.ts";
import { foundPathsOf } from "../../state/jobs/host-paths.ts";
import { type Job, serviceVersion } from "../../state/jobs/job.ts";
import { MAX_REBALANCE_MOVES, mayRebalance } from "../../state/tasks/maintenance.ts";
import type { NodeRecord } from "../../state/nodes/node-record.ts";
import { hasSameTasks } from "../../state/services/service-change.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { isTerminal, isUp, type Task } from "../../state/tasks/task.ts";
import { type FailedNodes, failedNodes } from "../failed-nodes.ts";
import { NodeChoice } from "../placement/choice.ts";
import { dataGroups } from "../../state/data/groups.ts";
import { DEFAULT_ASK, type NodeDraft } from "../placement/node-draft.ts";
import { NodePool } from "../placement/node-pool.ts";
import { overlapsOf } from "../placement/path-groups.ts";
import { termsOf } from "../placement/score.ts";
import { openRollout } from "../../state/jobs/rollout.ts";
import { isStep } from "../../state/jobs/steps.ts";
import { isAvoided } from "../../state/nodes/degradation.ts";
import { anchorOf } from "../../state/data/ties.ts";

/*
 * A task moves only if that gains something: a better spread of its service, or the same spread on
 * a clearly emptier node. No move undoes the gain of another, so rebalancing comes to an end.
 */

/** The budget of automatic moves: neither the job nor the new node got a task within this time. */
export const AUTO_PAUSE_MS = 30_000;
/** A node gets tasks automatically only after it has been up this long, because it may flap. */
export const AUTO_STEADY_MS = 60_000;
/** How long after a reboot replicas are spread again. A service must first be healthy. */
const SPREAD_MS = 1_800_000;
/** With the task, the new node may be at most this full compared with the old one. */
const EMPTIER_PERCENT = 80;

export interface Move {
  readonly task: Task;
  readonly from: NodeRecord;
  readonly to: NodeRecord;
}

/** Returns the moves that would spread the tasks of these jobs more evenly. */
export function planRebalance(
  state: ClusterState,
  jobs: readonly Job[],
  now: Millis,
): readonly Move[] {
  const pool = new NodePool(state, new Map());
  const services = jobs.flatMap((job) => movableServices(state, pool, job, now));
  const moves: Move[] = [];
  for (const move of gainfulMoves(pool, services))
    if (moves.push(move) === MAX_REBALANCE_MOVES) break;
  return moves;
}

/** Returns the next move for the services with `rebalance: auto`, if the budget allows one. */
export function automaticMove(
  state: ClusterState,
  pool: () => NodePool,
  job: Job,
  now: Millis,
): Move | null {
  const isNew = ({ spec, createdAtMs }: Task): boolean =>
    spec.type === "service" && createdAtMs + AUTO_PAUSE_MS > now;
  const isBusy = (task: Task): boolean =>
    isNew(task) || (task.moving !== undefined && !isTerminal(task.state));
  if (state.tasksOfJob(job.name).some(isBusy)) return null;
  const services = movableServices(state, pool(), job, now);
  const automatic = services.filter(({ service }) => service.rebalance === "auto");
  const [move] = gainfulMoves(pool(), automatic);
  if (move === undefined || move.to.livenessAtMs + AUTO_STEADY_MS > now) return null;
  // The last move of this task has taken its service down.
  if (move.task.moveFailure?.retry === "never") return null;
  return state.tasksOfNode(move.to.id).some(isNew) ? null : move;
}

/** For each node that has rebooted or recovered lately, returns from when replicas are spread. */
export function spreadTimes(state: ClusterState, now: Millis): readonly Millis[] {
  const times: Millis[] = [];
  for (const { spreadFromMs } of state.nodes.values())
    if (spreadFromMs !== undefined && now < spreadFromMs + SPREAD_MS) times.push(spreadFromMs);
  return times;
}

/** Whether two replicas share a node, or may share a zone. This is cheaper than a plan. */
export function mayBeCrowded(state: ClusterState, job: Job): boolean {
  return job.spec.services.some((service) => {
    if (service.replicas < 2 || !mayRebalance(job.spec, service)) return false;
    const slots = state.slotsOfJob(job.name).get(service.name)?.values() ?? [];
    const nodes = [...slots].flatMap((tasks) => tasks.at(-1)?.node ?? []);
    return service.spread !== undefined || new Set(nodes).size < nodes.length;
  });
}

/** Returns a move that spreads a service better. A task whose move has failed stays. */
export function spreadingMove(
  state: ClusterState,
  pool: NodePool,
  job: Job,
  now: Millis,
): Move | null {
  const services = movableServices(state, pool, job, now).filter(({ tasks }) =>
    [...tasks].every(({ moveFailure }) => moveFailure === undefined),
  );
  const [move] = gainfulMoves(pool, services, ["spread"]);
  return move === undefined || (move.to.spreadFromMs ?? 0) > now ? null : move;
}

interface Movable {
  readonly service: ServiceSpec;
  readonly choice: NodeChoice;
  readonly failed: FailedNodes;
  /** The tasks that have not moved yet. Those on the most crowded nodes come first. */
  readonly tasks: Set<Task>;
}

/** Returns the services that may be rebalanced, and whose tasks are all current and healthy. */
function movableServices(
  state: ClusterState,
  pool: NodePool,
  job: Job,
  now: Millis,
): readonly Movable[] {
  const groups = dataGroups(job.spec);
  return job.spec.services.flatMap((service) => {
    if (groups.has(service.name) || !mayRebalance(job.spec, service)) return [];
    if (isStep(job.spec, service.name)) return [];
    if (needsFiles(job, service) || anchorOf(state, job, service) !== undefined) return [];
    const slots = [...(state.slotsOfJob(job.name).get(service.name)?.values() ?? [])];
    const live = slots.flat().filter((task) => !isTerminal(task.state));
    const isCalm = (task: Task): boolean =>
      isUp(task) && task.moving === undefined && hasSameTasks(task.spec, service);
    // The image may declare volumes, whose data would stay behind.
    if (live.some(({ hasVolumes }) => hasVolumes === true)) return [];
    if (openRollout(job, service.name) !== null) return [];
    if (live.length !== service.replicas || !live.every(isCalm)) return [];
    const tasks = [...Map.groupBy(live, ({ node }) => node).values()]
      .flatMap((ofNode) => [...ofNode.entries()])
      .toSorted(([a], [b]) => b - a)
      .map(([, task]) => task);
    const failed = failedNodes(slots, serviceVersion(job, service.name), now);
    return { service, choice: new NodeChoice(pool, service, slots), failed, tasks: new Set(tasks) };
  });
}

function needsFiles(job: Job, service: ServiceSpec): boolean {
  const isFound = foundPathsOf(job, [service]).some(({ nodes }) => nodes.length > 0);
  return isFound || overlapsOf(job, service).length > 0;
}

type Ask = Readonly<Record<"cpuMilli" | "memoryMib", number>>;
const NOTHING: Ask = { cpuMilli: 0, memoryMib: 0 };

/** Yields moves. A move takes its room in the pool only when the next one is asked for. */
function* gainfulMoves(
  pool: NodePool,
  services: readonly Movable[],
  goals: readonly ("spread" | "room")[] = ["spread", "room"],
): Generator<Move> {
  /** What the moves so far take away from each node, as negative numbers. */
  const gone = new Map<NodeDraft, Ask>();
  // The moves for a better spread come first, because they also even out the nodes.
  for (const goal of goals) {
    for (const movable of services) {
      const { service, choice, tasks } = movable;
      for (const task of tasks) {
        const from = pool.draftOf(task.node);
        // A cordoned node keeps its tasks.
        if (from === undefined || from.record.availability !== undefined) continue;
        choice.replicas.countSlot([task], -1);
        const to = bestOther(movable, from) ?? from;
        const order = compareSpread(movable, to, from);
        const isEmptier =
          100 * fullness(to, plus(gone.get(to) ?? NOTHING, service, 1)) <=
          EMPTIER_PERCENT * fullness(from, gone.get(from) ?? NOTHING);
        if (order < 0 || (order === 0 && goal === "room" && isEmptier)) {
          yield { task, from: from.record, to: to.record };
          tasks.delete(task);
          choice.take(to, "earlier");
          gone.set(from, plus(gone.get(from) ?? NOTHING, service, -1));
        } else choice.replicas.countSlot([task], 1);
      }
    }
  }
}

function bestOther({ choice, failed }: Movable, from: NodeDraft): NodeDraft | undefined {
  let best: NodeDraft | undefined;
  choice.ranking.inOrder((draft) => {
    const isFit = draft.load.lacks !== "memory" && !isAvoided(draft.record);
    if (draft !== from && isFit && !failed.has(draft.record.id)) best = draft;
    return best === undefined;
  });
  return best;
}

/** Negative if `a` is better by spread preferences, affinity or replicas. `b` may be full. */
function compareSpread({ service, choice }: Movable, a: NodeDraft, b: NodeDraft): number {
  const terms = termsOf(service).filter(({ name }) => name === "affinity" || name === "replicas");
  const costsOf = (draft: NodeDraft): readonly number[] => {
    const replicas = choice.replicas.staying.get(draft.record.id) ?? 0;
    const groups = choice.ranking.figuresOf(draft).slice(0, service.spread?.length ?? 0);
    return [...groups, ...terms.map(({ sign, measure }) => sign * measure(draft, replicas))];
  };
  const others = costsOf(b);
  const differences = costsOf(a).map((cost, i) => cost - (others[i] ?? 0));
  return differences.find((difference) => difference !== 0) ?? 0;
}

function plus(sum: Ask, { reservations }: ServiceSpec, sign: 1 | -1): Ask {
  return {
    cpuMilli: sum.cpuMilli + sign * (reservations.cpuMilli || DEFAULT_ASK.cpuMilli),
    memoryMib: sum.memoryMib + sign * (reservations.memoryMib || DEFAULT_ASK.memoryMib),
  };
}

/** The reserved share of the node's CPU or memory, whichever is larger. */
function fullness(draft: NodeDraft, added: Ask): number {
  return Math.max(
    (draft.weightCpuMilli + added.cpuMilli) / Math.max(1, draft.cpuMilli),
    (draft.weightMemoryMib + added.memoryMib) / Math.max(1, draft.memoryMib),
  );
}
