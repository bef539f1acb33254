import { isUnknown } from "../../state/tasks/engine.ts";
import type { TaskId } from "../../state/ids.ts";
import type { TaskReport } from "../../state/tasks/task.ts";
import type { SimHost } from "./host.ts";
import { Violation } from "./violation.ts";
import type { SimWorld } from "./world.ts";

const LOOK_MS = 1_000;
/**
 * How long each may call a task running that nobody can see running. An engine may go away just
 * before its next list, and the node needs some seconds to notice that. The manager must also
 * commit the report.
 */
const LIMIT_MS = { worker: 10_000, manager: 15_000 } as const;

type Claim = Pick<TaskReport, "state" | "pause">;

/**
 * Checks until the run ends that a task that is shown as running was seen running within the last
 * seconds. Every worker that runs is checked. The manager's state is checked after the random
 * faults, for the nodes that know it as their manager.
 */
export function checkSeen(world: SimWorld, before: ReadonlyMap<string, number> = new Map()): void {
  const { nowMs } = world.queue;
  const wrongSinceMs = new Map<string, number>();
  const check = (by: keyof typeof LIMIT_MS, host: SimHost, task: TaskId, claim: Claim): void => {
    if (claim.state !== "running" || claim.pause !== null) return;
    const container = host.machine.containers.get(task);
    if (host.hasEngine && container?.status.state === "running") return;
    // The key has the start time, because a short run may lie between two looks.
    const key = `the ${by} says that ${task} runs on ${host.id} (start ${container?.status.startedAtMs ?? "unknown"})`;
    const sinceMs = before.get(key) ?? nowMs;
    wrongSinceMs.set(key, sinceMs);
    if (nowMs - sinceMs > LIMIT_MS[by])
      throw new Violation("running is seen", `${key}, unseen for ${nowMs - sinceMs} ms`);
  };
  for (const host of world.hosts.values()) {
    const { node } = host;
    if (node === null || host.isPaused) continue;
    if (node.worker.isListed && host.facts.drivers.includes("docker"))
      for (const report of node.worker.reports()) check("worker", host, report.task, report);
    if (world.faultsOn || !node.isManager) continue;
    const { tasks, nodes } = node.replica.state;
    for (const task of tasks.values()) {
      const at = task.node === null ? undefined : world.hosts.get(task.node);
      if (at?.node?.manager !== host.id || at.isPaused) continue;
      if (!isUnknown(task, nodes.get(at.id))) check("manager", at, task.id, task);
    }
  }
  world.queue.after(LOOK_MS, () => checkSeen(world, wrongSinceMs));
}
