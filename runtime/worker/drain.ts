import type { WorkerTask } from "./task.ts";

/** A container whose stop may wait for its open requests. `id`: the engine's id. */
export interface Drainable {
  readonly id: string;
  readonly slot: string;
}

/**
 * Only a working task of the overlay may wait, if the manager has stopped or dropped it or if its
 * machine shuts down. A leased task never does, because its replacement counts on the stop grace.
 */
export function drainable(task: WorkerTask, isShutdown: boolean): Drainable | null {
  const { spec, report } = task;
  if (spec?.address === undefined || report.containerId === undefined) return null;
  // A node that was declared down may have to drop tasks that its own proxy still uses.
  const isToEnd = report.state === "stopping" || task.pendingRemoval || isShutdown;
  const isPlanned = isToEnd && !task.leased && task.graceMs > 0;
  const works = task.container === "running" && report.healthy !== false;
  // A stop that is repeated has had its wait.
  return isPlanned && works && task.retries === 0
    ? { id: report.containerId, slot: spec.slot }
    : null;
}
