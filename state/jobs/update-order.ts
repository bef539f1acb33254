import type { Job } from "./job.ts";
import { ingressHost } from "../overlay/membership.ts";
import type { RolloutRules } from "./rollout.ts";
import { primariesOf } from "../schemas/services/sidecar.ts";
import type { ServiceSpec } from "../spec.ts";
import type { Task } from "../tasks/task.ts";

/** Whether the task that replaces `old` starts before `old` is stopped. `next` is its spec. */
export function startsFirst(
  job: Job,
  old: Task,
  next: ServiceSpec,
  order: RolloutRules["order"],
): boolean {
  const specs = [old.spec, next];
  if (old.state !== "running" || specs.some((spec) => mustBeSingle(job.spec.services, spec)))
    return false;
  if (order !== null) return order === "start-first";
  if (specs.some(writesData)) return false;
  // Tasks on different nodes do not compete for the things of a machine.
  return old.moving !== undefined || !(old.hasVolumes === true || specs.some(usesMachine));
}

/** The order of an update that asks for none, as far as the service's own spec tells. */
export function usualOrder(spec: ServiceSpec): NonNullable<RolloutRules["order"]> {
  return mustBeSingle([], spec) || writesData(spec) || usesMachine(spec)
    ? "stop-first"
    : "start-first";
}

/** Whether only one task of the service fits on a node, because of a port. */
export function hasHostPort(spec: ServiceSpec): boolean {
  return spec.ports.some(
    ({ host, hostRange }, i) => (host ?? hostRange) !== undefined && ingressHost(spec, i) === null,
  );
}

/** Even `order: start-first` cannot let two tasks of one slot of such a service run. */
export function mustBeSingle(siblings: readonly ServiceSpec[], spec: ServiceSpec): boolean {
  return whySingle(siblings, spec) !== null;
}

/** Returns what keeps two tasks of one slot from running at once, or null if nothing does. */
export function whySingle(
  siblings: readonly ServiceSpec[],
  spec: ServiceSpec,
): "at-most-one" | "address" | "sidecar" | "primary" | null {
  const hasAddress = spec.networks?.some(
    (each) => (each.ipv4Address ?? each.ipv6Address ?? each.macAddress) !== undefined,
  );
  if (spec.partition === "at-most-one") return "at-most-one";
  if (hasAddress === true || spec.options.macAddress !== undefined) return "address";
  if (primariesOf(spec.options).length > 0) return "sidecar";
  const hasSidecar = siblings.some(({ options }) => primariesOf(options).includes(spec.name));
  return hasSidecar ? "primary" : null;
}

export function writesData({
  volumes,
  options,
}: Pick<ServiceSpec, "volumes" | "options">): boolean {
  const isWritten = volumes.some((volume) => "readOnly" in volume && !volume.readOnly);
  return isWritten || options.volumesFrom !== undefined;
}

function usesMachine(spec: ServiceSpec): boolean {
  const { networkMode = "", devices, deviceRequests } = spec.options;
  const sharesPorts = networkMode === "host" || networkMode.startsWith("container:");
  // Both tasks could get one GPU, whose memory may be too small for two.
  const sharesGpu = deviceRequests !== undefined && spec.gpu === undefined;
  return hasHostPort(spec) || sharesPorts || sharesGpu || devices !== undefined;
}
