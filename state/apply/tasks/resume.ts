import { same } from "../../equal.ts";
import { hasSwarmMeaning, type Job } from "../../jobs/job.ts";
import { runsToEnd } from "../../jobs/old-tasks.ts";
import { mayResume } from "../../jobs/overlap.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import { isTerminal, type Task } from "../../tasks/task.ts";
import { hasRoom } from "./fit.ts";

/*
 * After a user's stop or restart, an ended task is resumed instead of replaced, so that its
 * container keeps its own files. A container cannot pass to another task, because its labels,
 * address and mounts name the task. See decision 0144.
 */

/** Records for the current tasks of these services whether they go on in their containers. */
export function markKept(
  tables: Tables,
  job: Job,
  services: readonly string[],
  isKept: boolean,
  change: Change,
): void {
  if (hasSwarmMeaning(job)) return;
  for (const service of job.spec.services) {
    if (!services.includes(service.name) || runsToEnd(job, service)) continue;
    const slots = [...(tables.tasks.services(job.name).get(service.name)?.values() ?? [])];
    for (const task of slots.flatMap((tasks) => tasks.slice(-1))) {
      const { keepsContainer = false, ...rest } = task;
      const hasFiles = task.attempts > 0 || task.resumptions !== undefined;
      // The index of a lost task says in which downtime of its node it was lost.
      if (!hasFiles || task.spec.image === null || task.state === "lost") continue;
      if (keepsContainer === isKept) continue;
      const mark = isKept && ({ keepsContainer: true } as const);
      tables.putTask({ ...rest, ...mark, modifiedIndex: change.index }, change, null);
    }
  }
}

/** Returns `fresh` as the resumption of the slot's last task. Null if it needs a new container. */
export function resumed(tables: Tables, last: Task | undefined, fresh: Task): Task | null {
  if (last === undefined || !isTerminal(last.state) || !mayResume(last, fresh.spec)) return null;
  const { id, node, ports, address, previous, reinstatedIndex, currentIndex, listens } = last;
  if (node === null || node !== fresh.node || fresh.isOnce === true) return null;
  const isFree =
    (address === null || !tables.tasks.allocated(node).addresses.has(address)) &&
    hasRoom(tables, node, fresh.spec, ports);
  if (!isFree || !same(last.devices, fresh.devices)) return null;
  return {
    ...fresh,
    id,
    ports,
    address,
    previous,
    reinstatedIndex,
    message: "starts again in its container",
    resumptions: (last.resumptions ?? 0) + 1,
    ...(currentIndex !== undefined && { currentIndex }),
    ...(listens && { formerListens: listens }),
  };
}
