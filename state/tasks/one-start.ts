import { isUnknown } from "./engine.ts";
import type { NodeId } from "../ids.ts";
import type { NodeRecord } from "../nodes/node-record.ts";
import { isBatch } from "../services/slots.ts";
import type { ServiceSpec } from "../spec.ts";
import type { Task } from "./task.ts";

/* Batch work without retries starts at most once, whatever happens to its node (decision 0067). */

type Nodes = ReadonlyMap<NodeId, NodeRecord>;

export function startsOnce(service: ServiceSpec): boolean {
  return isBatch(service) && service.restart.condition === "none";
}

/** Whether the task starts once, and its node was allowed to start it. No report is needed. */
export function mayHaveBegun({ spec, node, released }: Task): boolean {
  return startsOnce(spec) && node !== null && released !== null;
}

/**
 * Whether the task may have begun, and its node or engine is away and may bring the result. At
 * feature level 1, `apply` still makes such a task `lost`.
 */
export function hasUnknownOutcome(task: Task, nodes: Nodes): boolean {
  const node = task.node === null ? undefined : nodes.get(task.node);
  if (node === undefined || !mayHaveBegun(task)) return false;
  if (task.state !== "lost") return isUnknown(task, node);
  const isLostWithNode = node.liveness === "down" && task.modifiedIndex >= node.livenessIndex;
  return isLostWithNode && task.desired === "running";
}

/** Whether the task may have begun, and no result will ever come. That counts as a failure. */
export function hasLostOutcome(task: Task, nodes: Nodes): boolean {
  const isUnobserved = task.state === "lost" || task.state === "orphaned";
  return isUnobserved && mayHaveBegun(task) && !hasUnknownOutcome(task, nodes);
}
