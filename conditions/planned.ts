import type { Condition } from "../contract/conditions.ts";
import type { Millis } from "../lib/millis.ts";
import type { ClusterState } from "../state/cluster.ts";
import { nodeOfKept } from "../state/data/kept.ts";
import { nodeOfVolume } from "../state/indexes.ts";
import { keyOf, openOperations } from "../state/data/records.ts";
import type { NodeRecord } from "../state/nodes/node-record.ts";
import { jobOf } from "./condition.ts";
import { setsOn } from "../state/data/mirror-sets.ts";

/** Planned work that has taken longer than this no longer explains a problem. */
export const PLANNED_MS = 600_000;

export interface PlannedFacts {
  readonly state: ClusterState;
  readonly conditions: readonly Condition[];
  /** Whether the node has said that its process starts again at once, as in an upgrade. */
  readonly isRestarting: (node: NodeRecord["id"]) => boolean;
  readonly timeMs: Millis;
}

export function isAwayCode(code: string): boolean {
  return code === "node-down" || code === "node-silent";
}

/** Returns a test for the conditions that follow from work which an operator has asked for. */
export function plannedTest(facts: PlannedFacts): (condition: Condition) => boolean {
  const { state, conditions, timeMs } = facts;
  const nodes = [...state.nodes.values()];
  const resting = nodes.filter((node) => isResting(facts, node));
  // An operator who has emptied a machine may switch it off for as long as they like.
  const excused = new Set(
    [...resting, ...nodes.filter((n) => isEmpty(state, n))].map((n) => n.name),
  );
  const away = new Set(
    conditions.flatMap((each) => (isAwayCode(each.code) ? each.subject.name : [])),
  );
  const lost = nodes.filter(({ name }) => away.has(name) && !excused.has(name));
  const [paused, harmed] = [jobsOn(state, resting), jobsOn(state, lost)];
  const moving = new Set(
    openOperations(state)
      .filter(({ request: { kind } }) => kind === "move" || kind === "restore")
      .filter(({ phaseAtMs }) => timeMs < phaseAtMs + PLANNED_MS)
      .flatMap(({ volumes }) => volumes.map((each) => state.volumes.get(keyOf(each))?.job)),
  );
  return (condition) => {
    const [{ subject, code }, job] = [condition, jobOf(condition)];
    if (code === "run-failed") return false;
    if (subject.kind === "node") return excused.has(subject.name);
    if (job === null) return resting.length > 0 && lost.length === 0;
    const deployment = state.deploymentOf(job);
    const isDeploying = deployment?.end === null && timeMs < deployment.startedAtMs + PLANNED_MS;
    return !harmed.has(job) && (paused.has(job) || moving.has(job) || isDeploying);
  };
}

/** The jobs that have tasks, data, copies or mirrors on these nodes. */
function jobsOn(state: ClusterState, nodes: readonly NodeRecord[]): ReadonlySet<string> {
  const rows = nodes.flatMap(({ id }) => [
    ...state.tasksOfNode(id),
    ...state.volumes.where(nodeOfVolume, id),
    ...state.keptData.where(nodeOfKept, id),
    ...setsOn(state, id),
  ]);
  return new Set(rows.map(({ job }) => job));
}

function isResting({ isRestarting, timeMs }: PlannedFacts, node: NodeRecord): boolean {
  const { id, shutdown, reboot } = node;
  // Without a quorum, nobody ends a reboot that is overdue.
  const isRebooting = reboot?.phase === "rebooting" || reboot?.phase === "booted";
  if (isRebooting && timeMs < reboot.sinceMs + reboot.limitMs) return true;
  return isRestarting(id) || (shutdown !== undefined && timeMs < shutdown.sinceMs + PLANNED_MS);
}

function isEmpty(state: ClusterState, { id, availability, leaving }: NodeRecord): boolean {
  return (availability === "draining" || leaving) && state.allocated(id).tasks === 0;
}
