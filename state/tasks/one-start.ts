import { isUnknown } from "./engine.ts";
import type { NodeId } from "../ids.ts";
import type { NodeRecord } from "../nodes/node-record.ts";
import { isBatch } from "../services/slots.ts";
import type { ServiceSpec } from "../spec.ts";
import type { Task } from "./task.ts";

/*
 * Batch work and steps without retries start at most once, whatever happens to their node
 * (decisions 0067 and 0144).
 */

type Nodes = ReadonlyMap<NodeId, NodeRecord>;

export function startsOnce(service: ServiceSpec): boolean {
  return isBatch(service) && service.restart.condition === "none";
}

export function hasOneStart(task: Task): boolean {
  return task.isOnce === true || startsOnce(task.spec);
}

/** Whether the task starts once, and its node was allowed to start it. No report is needed. */
export function mayHaveBegun(task: Task): boolean {
  return hasOneStart(task) && task.node !== null && task.released !== null;
}

/** Whether the task is a step that has ended without success, after its one start. */
export function isSpentStep(task: Task): boolean {
  const { isOnce, state, startedAtMs } = task;
  if (isOnce !== true) return false;
  if (state === "lost" || state === "orphaned") return mayHaveBegun(task);
  return state === "failed" || (state === "stopped" && startedAtMs !== null);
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
