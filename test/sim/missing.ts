import type { NodeId } from "../../state/ids.ts";
import { FAR_MS } from "./options.ts";
import { Violation } from "./violation.ts";
import type { SimWorld } from "./world.ts";

/**
 * Checks that the cluster declares a failed node down in time, and that it does not declare other
 * nodes down.
 */

/**
 * How soon the cluster must declare a crashed node down. This is one second more than real nodes on
 * a fast network may take, because simulated links and disks take up to half a second, and
 * simulated clocks drift.
 */
const FALLEN_MS = 3_000;
/** How soon the cluster must declare a cut-off node down. */
const SILENT_MS = 5_500;
/**
 * The limit for the manager's own node. The cluster has to elect a new manager first, and two nodes
 * may campaign at once.
 */
const MANAGER_SILENT_MS = 8_000;
/**
 * Additional time if messages are lost or slow, because heartbeats, suspicions and votes may have
 * to be repeated.
 */
const LOSSY_MS = 8_000;

export const LIMITS_MS = {
  "a node crashes": FALLEN_MS,
  "a node is cut off": SILENT_MS,
  "the manager's node is cut off": MANAGER_SILENT_MS,
} as const;

/** Checks that the cluster declares the node down in time. */
export function expectDown(world: SimWorld, drill: keyof typeof LIMITS_MS, node: NodeId): void {
  const { lossPerMille, delayMs } = world.options;
  const isSlow = delayMs.high >= FAR_MS || lossPerMille > 0;
  const withinMs = LIMITS_MS[drill] + (isSlow ? LOSSY_MS : 0);
  const endMs = world.queue.nowMs + withinMs;
  while (world.queue.nowMs < endMs) {
    world.until(world.queue.nowMs + 100);
    if (livenessOf(world, node) === "down") return;
  }
  throw new Violation("liveness", `${drill}: ${node} was not declared down within ${withinMs} ms`);
}

/** Checks that the cluster does not declare the node down during the next `forMs`. */
export function expectReady(world: SimWorld, drill: string, node: NodeId, forMs: number): void {
  const endMs = world.queue.nowMs + forMs;
  while (world.queue.nowMs < endMs) {
    world.until(world.queue.nowMs + 100);
    if (livenessOf(world, node) !== "down") continue;
    throw new Violation("false alarm", `${drill}: ${node} was declared down`);
  }
}

/**
 * The node's liveness according to the manager with the highest term, because an old manager may
 * not know its successor yet. Null if there is no manager.
 */
function livenessOf(world: SimWorld, node: NodeId): "ready" | "down" | null {
  const managers = world.running().filter(({ node: core, id }) => core?.isManager && id !== node);
  const [newest] = managers.toSorted(
    (a, b) => (b.node?.replica.raft.term ?? 0) - (a.node?.replica.raft.term ?? 0),
  );
  return newest?.node?.replica.state.nodes.get(node)?.liveness ?? null;
}
