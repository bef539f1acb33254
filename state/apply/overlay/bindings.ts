import type { CommandOf } from "../../command.ts";
import { hasSwarmMeaning, type Job } from "../../jobs/job.ts";
import { serviceNamed } from "../../jobs/service-index.ts";
import { type Binding, bindingOf, isNarrowed } from "../../ports/bindings.ts";
import type { JobSpec, PortSpec, ServiceSpec } from "../../spec.ts";
import type { Tables } from "../../tables/tables.ts";
import { isTerminal } from "../../tasks/task.ts";

/** Returns the submitted job with its ports where Docker would publish them. */
export function withBindings(
  tables: Tables,
  old: Job | undefined,
  { spec, origin, caller, compose }: CommandOf<"job-put">,
): JobSpec {
  const hasPorts = spec.services.some(({ ports }) => ports.length > 0);
  if (tables.cluster.featureLevel < 5 || !hasPorts) return spec;
  const isTakeOver = compose?.isTakeOver === true;
  const live = tables.tasks.ofJob(spec.name).filter(({ state }) => !isTerminal(state));
  const homes = new Set(isTakeOver ? [caller ?? null] : live.map(({ node }) => node));
  const rows = { jobs: tables.jobs.rows, networks: tables.networks.rows, nodes: tables.nodes.rows };
  const services = spec.services.map((service) => {
    if (service.ports.length === 0) return service;
    const earlier = (old && serviceNamed(old.spec, service.name))?.ports ?? [];
    const isOpen = isTakeOver || service.ports.some((port) => wasOpen(port, earlier));
    const isSwarm = hasSwarmMeaning({ origin: origin ?? old?.origin ?? null });
    return bound(
      service,
      isSwarm ? "all" : bindingOf(spec.name, service, { ...rows, homes, isOpen }),
    );
  });
  return { ...spec, services };
}

function wasOpen(port: PortSpec, earlier: readonly PortSpec[]): boolean {
  const isSame = ({ host, protocol, address }: PortSpec): boolean =>
    host === port.host && protocol === port.protocol && address === undefined;
  return port.address === undefined && port.isWildcard !== true && earlier.some(isSame);
}

function bound(service: ServiceSpec, binding: Binding): ServiceSpec {
  const narrowed = service.ports.filter((port) => isNarrowed(port, binding));
  const ports = service.ports.flatMap((port) => {
    const { isWildcard: _isWildcard, ...plain } = port;
    if (!isNarrowed(port, binding)) return plain;
    return typeof binding === "string" ? [] : { ...plain, address: binding.address };
  });
  if (narrowed.length === 0) return { ...service, ports };
  if (typeof binding === "string") {
    // Processes and proxies find the service's port there.
    const { expose = narrowed.slice(0, 1).map((it) => `${it.container}/${it.protocol}`) } =
      service.options;
    return { ...service, ports, options: { ...service.options, expose } };
  }
  if (binding.node === undefined) return { ...service, ports };
  const onNode = { attribute: "node.id", operator: "==", value: binding.node } as const;
  return { ...service, ports, constraints: [...service.constraints, onNode] };
}
