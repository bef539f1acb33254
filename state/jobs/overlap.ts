import { hasSameTasks } from "../services/service-change.ts";
import type { ServiceSpec } from "../spec.ts";
import type { Task } from "../tasks/task.ts";
import { hasSwarmMeaning, type Job } from "./job.ts";
import { isOutdated, type RolloutRules } from "./rollout.ts";
import { startsFirst } from "./update-order.ts";

/* When an update or a move stops a task first, although two could run (decision 0144). */

/**
 * Like `startsFirst`, but an update or a planned move also stops a single replica first if it
 * listens on no port. Nobody would miss it for a moment, and two schedulers would work twice.
 * A restart that keeps the container stops first whatever the order.
 */
export function overlaps(
  job: Job,
  old: Task,
  next: ServiceSpec,
  order: RolloutRules["order"],
): boolean {
  const isUpdate = isOutdated(job, old);
  if (isUpdate && mayResume(old, next)) return false;
  const isSilent = next.replicas === 1 && mayBeSilent(job, next) && listensNowhere(job, old);
  if (isSilent && order === null && (isUpdate || isPlannedMove(old))) return false;
  return startsFirst(job, old, next, order);
}

function isPlannedMove({ moving }: Task): boolean {
  return moving?.code === "moves" && moving.cause !== "sick" && moving.cause !== "degraded";
}

/** Whether the task's container should run again, once the task has ended, if `next` follows it. */
export function mayResume(task: Task, next: ServiceSpec): boolean {
  const { keepsContainer, moving, state, spec } = task;
  if (keepsContainer !== true || moving !== undefined) return false;
  return !["lost", "orphaned", "rejected"].includes(state) && hasSameTasks(spec, next);
}

/** Whether the file names no port of the service, so that only its sockets can show one. */
export function mayBeSilent(job: Job, { type, ports, routes, options }: ServiceSpec): boolean {
  const hasPort = ports.length > 0 || (routes ?? options.expose) !== undefined;
  return type === "service" && !hasPort && !hasSwarmMeaning(job);
}

/** If the node cannot see the sockets, a service that others depend on counts as a server. */
function listensNowhere({ spec }: Job, { listens, service }: Task): boolean {
  if (listens !== null) return listens?.length === 0;
  return !spec.services.some(({ dependsOn }) => dependsOn.some((each) => each.service === service));
}
