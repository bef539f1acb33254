import type { NodeRecord } from "../nodes/node-record.ts";
import type { DriverName, ServiceSpec } from "../spec.ts";
import { isTerminal, type Task } from "./task.ts";

/** Returns the driver that runs the tasks of a service. */
export function neededDriver({ driver, image }: Pick<ServiceSpec, "driver" | "image">): DriverName {
  return driver ?? (image === null ? "process" : "docker");
}

/**
 * Whether the node has the driver, even if its Docker engine does not answer now. The engine may
 * come back at any time, and its volumes with it.
 */
export function hasDriver(
  { drivers, engineLostAtMs }: Pick<NodeRecord, "drivers" | "engineLostAtMs">,
  driver: DriverName,
): boolean {
  return drivers.includes(driver) || (driver === "docker" && engineLostAtMs !== null);
}

/**
 * Whether the task's state is unknown because its Docker engine has stopped answering, or because
 * its node is down. Only tasks that start once outlast that. `node` is the task's node.
 */
export function isUnknown(task: Task, node: NodeRecord | undefined): boolean {
  if (node === undefined || isTerminal(task.state)) return false;
  if (node.liveness === "down") return true;
  return node.engineLostAtMs !== null && neededDriver(task.spec) === "docker";
}
