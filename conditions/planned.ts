import type { Condition } from "../contract/conditions.ts";
import type { Millis } from "../lib/millis.ts";
import type { ClusterState } from "../state/cluster.ts";
import { keyOf, openOperations } from "../state/data/records.ts";
import type { NodeRecord } from "../state/nodes/node-record.ts";
import { jobOf } from "./condition.ts";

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
  const resting = new Set(nodes.flatMap((node) => (isResting(facts, node) ? node.name : [])));
  // An operator who has emptied a machine may switch it off for as long as they like.
  const empty = new Set(nodes.flatMap((node) => (isEmpty(state, node) ? node.name : [])));
  const hasSurprise = conditions.some(
    ({ code, subject: { name } }) => isAwayCode(code) && !resting.has(name) && !empty.has(name),
  );
  const moving = new Set(
    openOperations(state)
      .filter(({ request: { kind } }) => kind === "move" || kind === "restore")
      .filter(({ phaseAtMs }) => timeMs < phaseAtMs + PLANNED_MS)
      .flatMap(({ volumes }) => volumes.map((each) => state.volumes.get(keyOf(each))?.job)),
  );
  return (condition) => {
    const [{ subject, code }, job] = [condition, jobOf(condition)];
    if (code === "run-failed") return false;
    if (subject.kind === "node") return resting.has(subject.name) || empty.has(subject.name);
    if (hasSurprise) return false;
    if (resting.size > 0) return true;
    const deployment = job === null ? undefined : state.deploymentOf(job);
    if (deployment?.end === null && timeMs < deployment.startedAtMs + PLANNED_MS) return true;
    return job !== null && moving.has(job);
  };
}

function isResting({ isRestarting, timeMs }: PlannedFacts, node: NodeRecord): boolean {
  const { id, shutdown, reboot } = node;
  // A requested reboot has its own time limit.
  if (reboot?.phase === "rebooting" || reboot?.phase === "booted") return true;
  return isRestarting(id) || (shutdown !== undefined && timeMs < shutdown.sinceMs + PLANNED_MS);
}

function isEmpty(state: ClusterState, { id, availability, leaving }: NodeRecord): boolean {
  return (availability === "draining" || leaving) && state.allocated(id).tasks === 0;
}
