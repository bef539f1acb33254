import type { Job } from "./job.ts";
import type { ServiceSpec } from "./spec.ts";
import type { Task } from "./task.ts";
import { isTerminal } from "./task.ts";
import { referencesOf, withReferences } from "./sidecar.ts";

/** The tasks of a job, by service and slot. */
type Slots = ReadonlyMap<string, ReadonlyMap<number, readonly Task[]>>;

/**
 * Whether the tasks of a service that should stop must still wait, because another service that
 * depends on it is stopping too and has not ended. So services stop in the reverse order of their
 * start. Only the job's present spec counts, because its dependencies have no circle.
 *
 * `hasEnded`: whether a task no longer runs, or nobody can tell whether it does.
 */
export function mustOutlast(
  job: Job,
  service: string,
  slots: Slots,
  hasEnded: (task: Task) => boolean,
): boolean {
  return job.spec.services.some((other) => {
    if (!dependsOn(other, service) || !job.stopped.includes(other.name)) return false;
    const tasks = [...(slots.get(other.name)?.values() ?? [])].flat();
    return !tasks.every((task) => isTerminal(task.state) || hasEnded(task));
  });
}

function dependsOn({ dependsOn: dependencies }: ServiceSpec, service: string): boolean {
  return dependencies.some((dependency) => dependency.service === service);
}

/** Returns the services, each after those that it depends on. */
export function inStartOrder(services: readonly ServiceSpec[]): readonly ServiceSpec[] {
  if (services.every((service) => service.dependsOn.length === 0)) return services;
  const byName = new Map(services.map((service) => [service.name, service]));
  const seen = new Set<ServiceSpec>();
  const ordered: ServiceSpec[] = [];
  const add = (service: ServiceSpec | undefined): void => {
    if (service === undefined || seen.has(service)) return;
    seen.add(service);
    for (const dependency of service.dependsOn) add(byName.get(dependency.service));
    ordered.push(service);
  };
  for (const service of services) add(service);
  return ordered;
}

/**
 * Returns the services so that none requires a service that is not among them. A sidecar refers to
 * a missing container instead, because it must not start outside the network of, say, its VPN.
 */
export function withoutMissing(services: readonly ServiceSpec[]): readonly ServiceSpec[] {
  const names = new Set(services.map(({ name }) => name));
  return services.map((service) => {
    if (service.dependsOn.every((each) => !each.isRequired || names.has(each.service)))
      return service;
    const references = referencesOf(service.options).map((each) =>
      each.kind === "service" && !names.has(each.name)
        ? { ...each, kind: "container" as const, name: `removed-service-${each.name}` }
        : each,
    );
    return {
      ...service,
      options: withReferences(service.options, references),
      dependsOn: service.dependsOn.map((each) =>
        names.has(each.service) ? each : { ...each, isRequired: false },
      ),
    };
  });
}
