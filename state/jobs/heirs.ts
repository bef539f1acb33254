import { portKey } from "./allocation.ts";
import { isRemoved, type Job } from "./job.ts";
import { isBatch } from "../services/slots.ts";
import type { ServiceSpec } from "../spec.ts";
import type { Task } from "../tasks/task.ts";
import { usualOrder } from "./update-order.ts";
import { ingressPorts } from "../overlay/membership.ts";

/**
 * Returns the service that takes over a published port from the task's service, which a new version
 * of the job no longer has. This is what a rename looks like. The task then answers that port until
 * a task of its heir has passed its trial. Undefined if there is no heir, or the two could get in
 * each other's way.
 */
export function heirOf(job: Job, task: Task): ServiceSpec | undefined {
  const { services } = job.spec;
  if (task.address === null || services.some(({ name }) => name === task.service)) return undefined;
  if (job.removing || isRemoved(job, task) || !mayOverlap(task.spec)) return undefined;
  const ports = new Set(ingressPorts(task.spec).map(portKey));
  return services.find(
    (service) =>
      ingressPorts(service).some((port) => ports.has(portKey(port))) &&
      service.replicas > 0 &&
      !job.stopped.includes(service.name) &&
      mayOverlap(service),
  );
}

function mayOverlap(spec: ServiceSpec): boolean {
  const order = usualOrder(spec) === "start-first" ? spec.update?.order : "stop-first";
  return !isBatch(spec) && order !== "stop-first";
}

/** Whether a task of a removed service still answers a port of this service. */
export function hasForerunner(
  job: Job,
  service: ServiceSpec,
  services: ReadonlyMap<string, ReadonlyMap<number, readonly Task[]>>,
): boolean {
  if (ingressPorts(service).length === 0) return false;
  const isForerunner = (task: Task): boolean =>
    task.desired === "running" && task.state === "running" && heirOf(job, task) === service;
  return [...services].some(
    ([name, slots]) =>
      !Object.hasOwn(job.serviceVersions, name) && [...slots.values()].flat().some(isForerunner),
  );
}
