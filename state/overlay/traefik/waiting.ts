import type { ServiceSpec } from "../../spec.ts";
import type { Task } from "../../tasks/task.ts";
import { isProxied } from "./labels.ts";

/**
 * Whether another task has the slot of this one, which runs on only until a proxy has polled. Its
 * worker reports `stopping` when that wait is over. `slot`: the tasks of its slot. `service`: the
 * present spec, because a proxy reads its labels.
 */
export function waitsForProxy(task: Task, slot: readonly Task[], service: ServiceSpec): boolean {
  const { desired, state, healthy, address } = task;
  if (desired !== "stopped" || state !== "running" || healthy === false) return false;
  return address !== null && task.id !== slot.at(-1)?.id && isProxied(service);
}
