import type { Millis } from "../lib/millis.ts";
import type { ClusterState } from "../state/cluster.ts";
import type { Index, NodeId } from "../state/ids.ts";
import { isCounted } from "../state/nodes/node-record.ts";
import type { Task } from "../state/tasks/task.ts";

/**
 * If several nodes go down within this time, there is probably a common cause, such as a switch, a
 * power feed or a wrong firewall rule.
 */
export const MASS_FAILURE_WINDOW_MS = 60_000;
/** How long the hold lasts after the last node went down. Most outages are over by then. */
export const MASS_FAILURE_HOLD_MS = 300_000;
/**
 * The end of the hold is rounded up to a multiple of this. Otherwise each further node failure
 * would change the end, and so the reason of every held task.
 */
const HOLD_STEP_MS = 15_000;
/**
 * A mass failure has at least this many lost nodes. Losing fewer is an ordinary failure, however
 * large their share of the cluster is.
 */
const MASS_FAILURE_NODES_MIN = 3;

/**
 * Describes a mass-failure hold. Too many nodes went down at once, so the tasks of these nodes are
 * not replaced for a while.
 */
export interface MassFailureHold {
  /** How many nodes were up just before the mass failure began. */
  readonly nodes: number;
  /** The nodes that went down in the mass failure and are still down. */
  readonly down: ReadonlySet<NodeId>;
  /** When the first of these nodes went down. */
  readonly sinceMs: Millis;
  /** When the hold ends and the tasks are replaced, unless something ends the hold earlier. */
  readonly untilMs: Millis;
}

/**
 * Returns the mass-failure hold that is in force now, or null. It follows from the state and the
 * time alone, so a new manager comes to the same result.
 *
 * In a mass failure, many nodes go down within MASS_FAILURE_WINDOW_MS: at least
 * MASS_FAILURE_NODES_MIN, and more than `sharePercent` percent of the nodes that were up before. So
 * if `sharePercent` is 100, there is never a hold. Only nodes that may run tasks and are not
 * leaving count. If there are several mass failures at the same time, the result covers them all.
 *
 * - A node whose Docker engine stopped answering counts as down.
 * - Only nodes that are still down count. The hold ends early when enough of them are back, leave
 *   or are removed.
 * - Nodes that were down before the mass failure count neither as lost nor as present. A machine
 *   that has been off for weeks neither causes a hold nor prevents one.
 * - If a node goes down repeatedly, only its latest failure counts. So a single unstable node
 *   cannot prolong a hold forever.
 * - Nodes that went down before the last release of a hold don't count. The log index decides this,
 *   not a clock.
 */
export function massFailureHold(
  state: ClusterState,
  sharePercent: number,
  now: Millis,
): MassFailureHold | null {
  const { ready, lost } = census(state);
  const down = new Set<NodeId>();
  const losses: Omit<MassFailureHold, "down">[] = [];
  let end = 0;
  let taken = 0;
  for (const [first, { sinceMs }] of lost.entries()) {
    while ((lost[end]?.sinceMs ?? Infinity) <= sinceMs + MASS_FAILURE_WINDOW_MS) end += 1;
    const count = end - first;
    const nodes = ready + lost.length - first;
    if (count < MASS_FAILURE_NODES_MIN || count * 100 <= nodes * sharePercent) continue;
    const untilMs = endOfHold(lost[end - 1]?.sinceMs ?? sinceMs);
    if (untilMs <= now) continue;
    // Mass failures that overlap, or follow each other during a hold, are reported as one.
    for (const { id } of lost.slice(Math.max(first, taken), end)) down.add(id);
    taken = end;
    losses.push({ nodes, sinceMs, untilMs });
  }
  const [loss] = losses;
  const untilMs = losses.at(-1)?.untilMs;
  return loss === undefined || untilMs === undefined ? null : { ...loss, down, untilMs };
}

/**
 * Whether the replacement of a task must wait for the mass-failure hold. `version` is the job
 * version in which the service last changed.
 */
export function holdsReplacement(
  hold: MassFailureHold | null,
  task: Task | undefined,
  version: number,
): boolean {
  if (hold === null || task?.state !== "lost" || task.node === null) return false;
  // The user has changed the service since this task was created, and wants the new version now.
  if (task.version < version) return false;
  return hold.down.has(task.node);
}

/** How many tasks are pending because of the mass-failure hold. */
export function countHeld(state: ClusterState, hold: MassFailureHold): number {
  let held = 0;
  for (const node of hold.down) {
    for (const task of state.tasksOfNode(node)) {
      const newest = state.tasksOfSlot(task.job, task.service, task.slot).at(-1);
      if (newest?.state !== "pending" || newest.previous !== task.id) continue;
      if (holdsReplacement(hold, task, wantedVersion(state, task))) held += 1;
    }
  }
  return held;
}

function wantedVersion(state: ClusterState, { job, service }: Task): number {
  return state.jobs.get(job)?.serviceVersions[service] ?? 0;
}

/** A node that went down, or whose Docker engine stopped answering. */
interface LostNode {
  readonly id: NodeId;
  readonly sinceMs: Millis;
}

/** Counts the nodes that are up, and lists the lost ones in the order in which they were lost. */
function census(state: ClusterState): {
  readonly ready: number;
  readonly lost: readonly LostNode[];
} {
  const releasedIndex: Index = state.holdReleasedIndex;
  const lost: LostNode[] = [];
  let ready = 0;
  for (const node of state.nodes.values()) {
    if (!isCounted(node)) continue;
    const { id, liveness, livenessAtMs, livenessIndex, engineLostAtMs, engineLostIndex } = node;
    const isUp = liveness === "ready";
    if (isUp && engineLostAtMs === null) ready += 1;
    else if ((isUp ? engineLostIndex : livenessIndex) > releasedIndex)
      lost.push({ id, sinceMs: isUp ? (engineLostAtMs ?? 0) : livenessAtMs });
  }
  return { ready, lost: lost.toSorted((a, b) => a.sinceMs - b.sinceMs) };
}

function endOfHold(lastDownMs: Millis): Millis {
  return Math.ceil((lastDownMs + MASS_FAILURE_HOLD_MS) / HOLD_STEP_MS) * HOLD_STEP_MS;
}
