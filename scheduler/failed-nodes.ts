import type { Millis } from "../lib/millis.ts";
import type { NodeId } from "../state/ids.ts";
import { isTerminal, type Task } from "../state/tasks/task.ts";

/**
 * How long a service avoids a node on which one of its tasks could not run. The time is long, so
 * that a service which fails everywhere does not wander from node to node.
 */
const AVOID_MS = 3_600_000;

/** For each node on which tasks of a service could not run: the newest of these tasks. */
export type FailedNodes = ReadonlyMap<NodeId, Task>;

export const NO_FAILED_NODES: FailedNodes = new Map();

/**
 * Returns the nodes on which the service could not run lately. `slots` are all tasks of the
 * service. Tasks older than `version` say nothing about the service as it is now.
 */
export function failedNodes(
  slots: Iterable<readonly Task[]>,
  version: number,
  now: Millis,
): FailedNodes {
  const found = new Map<NodeId, Task>();
  for (const tasks of slots) {
    for (const task of tasks) {
      if (task.node === null || task.version < version || !couldNotRun(task)) continue;
      if (endOf(task) + AVOID_MS < now) continue;
      const other = found.get(task.node);
      if (other === undefined || endOf(other) < endOf(task)) found.set(task.node, task);
    }
  }
  return found;
}

/** Returns `failed`, plus the node that a moving task leaves. That node is the last choice. */
export function avoiding(failed: FailedNodes, task: Task | null): FailedNodes {
  if (task?.moving === undefined || task.node === null) return failed;
  return new Map(failed).set(task.node, { ...task, finishedAtMs: Number.MAX_SAFE_INTEGER });
}

/** Whether the task has ended because its node could not run it. */
export function couldNotRun({ state, isFailing }: Task): boolean {
  return state === "rejected" || (isFailing && isTerminal(state));
}

function endOf({ finishedAtMs }: Task): Millis {
  return finishedAtMs ?? 0;
}
