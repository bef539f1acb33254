import { primariesOf } from "../schemas/services/sidecar.ts";
import type { Constraint, JobSpec, ServiceSpec } from "../spec.ts";
import { isOfRole } from "./constraint.ts";
import { isGlobal } from "./slots.ts";

/* A worker may be hostile, so it gets only the services that ask for it (decision 0146). */

/** Sets `workers` for each service that does not ask: `kept` if `isThere`, or else `excluded`. */
export function withWorkerDefault(
  spec: JobSpec,
  isThere: (service: ServiceSpec) => boolean = () => false,
): JobSpec {
  const byName = new Map(spec.services.map((service) => [service.name, service]));
  // A sidecar can run only where its primary does.
  const asks = (service: ServiceSpec | undefined): boolean =>
    service !== undefined &&
    (service.workers === "allowed" ||
      service.constraints.some(choosesNodes) ||
      primariesOf(service.options).some((name) => asks(byName.get(name))));
  const services = spec.services.map((service): ServiceSpec => {
    const isHarmless = isGlobal(service) && service.files.every(({ kind }) => kind !== "secret");
    if (service.workers !== undefined || isHarmless || asks(service)) return service;
    return { ...service, workers: isThere(service) ? "kept" : "excluded" };
  });
  return { ...spec, services };
}

/** A label or a datacenter does not count, because a worker may have it for another reason. */
function choosesNodes(constraint: Constraint): boolean {
  const { attribute, operator } = constraint;
  const isNamed = attribute === "node.name" || attribute === "node.id";
  return isOfRole(constraint) || (isNamed && (operator === "==" || operator === "in"));
}
