import { same } from "../../equal.ts";
import { hasSwarmMeaning, type Job } from "../../jobs/job.ts";
import { runsToEnd } from "../../jobs/old-tasks.ts";
import { mayResume } from "../../jobs/overlap.ts";
import { PRIMARY_SLOT, primariesOf } from "../../schemas/services/sidecar.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import { compareCreation } from "../../tables/task-table.ts";
import type { Reason } from "../../tasks/reason.ts";
import { isTerminal, type Task } from "../../tasks/task.ts";
import { hasRoom } from "./fit.ts";

/*
 * After a stop or restart that changes nothing, an ended task is resumed instead of replaced, so
 * that its container keeps its own files. A container cannot pass to another task, because its
 * labels, address and mounts name the task. See decision 0144.
 */

/** Records for the current tasks of these services whether they go on in their containers. */
export function markKept(
  tables: Tables,
  job: Job,
  services: readonly string[],
  isKept: boolean,
  change: Change,
): void {
  for (const service of services) {
    const slots = [...(tables.tasks.services(job.name).get(service)?.values() ?? [])];
    for (const task of slots.flatMap((tasks) => tasks.slice(-1))) {
      const next = keeping(job, task, isKept);
      if (next !== task) tables.putTask({ ...next, modifiedIndex: change.index }, change, null);
    }
  }
}

/** Returns the task with the mark set or cleared. Work that runs to its end always begins anew. */
export function keeping(job: Job, task: Task, isKept: boolean): Task {
  const { keepsContainer = false, ...rest } = task;
  const service = job.spec.services.find(({ name }) => name === task.service);
  if (service === undefined || hasSwarmMeaning(job) || runsToEnd(job, service)) return task;
  const hasFiles = task.attempts > 0 || task.resumptions !== undefined;
  // The index of a lost task says in which downtime of its node it was lost.
  if (!hasFiles || task.spec.image === null || task.state === "lost") return task;
  if (keepsContainer === isKept) return task;
  return isKept ? { ...rest, keepsContainer: true } : rest;
}

/** A sidecar that only has to join the new namespaces of its primary keeps its container. */
export function asSidecar(tables: Tables, task: Task, reason: Reason): Task {
  if (reason.code !== "primary-changed" || tables.cluster.featureLevel < 5) return task;
  const job = tables.jobs.rows.get(task.job);
  if (job === undefined) return task;
  // The container names those of its primaries, so they must be the ones that it has joined.
  const hasSamePrimaries = primariesOf(task.spec.options).every((name) => {
    const primary = tables.tasks.ofSlot(task.job, name, PRIMARY_SLOT).at(-1);
    return primary !== undefined && compareCreation(primary.id, task.id) < 0;
  });
  return keeping(job, task, hasSamePrimaries);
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
  if (!same(last.mirrored, fresh.mirrored)) return null;
  // The container would mount anonymous volumes that its slot has given up.
  const firstMs = tables.serviceRecords.of(fresh.job, fresh.service)?.volumesSinceMs;
  if ((last.volumesSinceMs ?? firstMs) !== (fresh.volumesSinceMs ?? firstMs)) return null;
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
