import type { Millis } from "../lib/millis.ts";
import type { ClusterState } from "../state/cluster.ts";
import { isTerminal, type Task } from "../state/tasks/task.ts";
import { isRemembered, type ServiceDiff } from "./reconcile.ts";

/**
 * How long a node with disk pressure keeps a replaced task. The task's record is needed this long
 * to rate-limit new tasks in its slot.
 */
export const PRESSED_HISTORY_MS = 10_000;

/**
 * Adds to `diff` the tasks that are forgotten early because their node has disk pressure. This
 * frees their containers, their output and then their images. A slot that does not run keeps its
 * tasks, because their output may say why.
 */
export function forgetUnderPressure(
  diff: ServiceDiff,
  slots: Iterable<readonly Task[]>,
  nodes: ClusterState["nodes"],
  now: Millis,
): void {
  for (const tasks of slots) {
    if (tasks.length === 1 || tasks.at(-1)?.state !== "running") continue;
    for (const task of tasks) {
      if (task.node === null || (nodes.get(task.node)?.diskPressure ?? null) === null) continue;
      if (!isTerminal(task.state) || isRemembered(diff, task)) continue;
      const dueMs = (task.finishedAtMs ?? task.createdAtMs) + PRESSED_HISTORY_MS;
      if (dueMs > now) diff.wakeAtMs = Math.min(diff.wakeAtMs ?? dueMs, dueMs);
      else if (!diff.forgets.includes(task)) diff.forgets.push(task);
    }
  }
}
