import { fault } from "../../../../lib/errors.ts";
import { didYouMean } from "../../../../lib/suggest.ts";
import { nodePorts } from "../../../../state/jobs/allocation.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { taskId } from "../../../../state/ids.ts";
import { networksOfJob } from "../../../../state/indexes.ts";
import { hasSwarmMeaning, type Job } from "../../../../state/jobs/job.ts";
import type { NodeRecord } from "../../../../state/nodes/node-record.ts";
import {
  carries,
  ingressPorts,
  needsAddress,
  whyNoOverlay,
} from "../../../../state/overlay/membership.ts";
import {
  aliasesIn,
  fixedIngressPorts,
  internalKeys,
  networkKey,
  networkKeys,
  networksOf,
} from "../../../../state/overlay/networks.ts";
import { type EndpointRow, portName } from "../../../../state/overlay/rows.ts";
import { targetsOf } from "../../../../state/overlay/targets.ts";
import { proxiedService } from "../../../../state/overlay/traefik/configuration.ts";
import type { JobSpec, NetworkSpec, ServiceSpec } from "../../../../state/spec.ts";
import { isTerminal, type Task } from "../../../../state/tasks/task.ts";
import { endpointRow } from "../../overlay/state-rows.ts";
import { jobView } from "../jobs/job.ts";
import type {
  EndpointView,
  NetworkView,
  NodeOverlayView,
  ServiceAddressView,
} from "../../../../contract/overlay.ts";
import type { QueryResult } from "../answer.ts";
import { byService } from "../../../../state/jobs/service-index.ts";
import { proxyPorts, settingsIn } from "../../../../state/ingress/proxies.ts";
import { INGRESS_SETTINGS } from "../../../../state/names.ts";
import { bindingOf, isNarrowed } from "../../../../state/ports/bindings.ts";

/** A service with its job. `key` is `<job>.<service>`. */
export interface JobService {
  readonly key: string;
  readonly job: Job;
  readonly service: ServiceSpec;
}

export function allServices(state: ClusterState): readonly JobService[] {
  return servicesOf([...state.jobs.values()]);
}

export function servicesOf(jobs: readonly Job[]): readonly JobService[] {
  return jobs.flatMap((job) =>
    job.spec.services.map((service) => ({ key: `${job.name}.${service.name}`, job, service })),
  );
}

export function internalNetworks(state: ClusterState): Pick<ReadonlySet<string>, "has"> {
  return { has: (network) => state.jobs.hasAny(internalOfJob, network) };
}

const internalOfJob = byService((service, name) => internalKeys({ name, services: [service] }));

export function isStopped({ job, service }: JobService): boolean {
  return job.stopped.includes(service.name);
}

export function endpointsOf(
  state: ClusterState,
  { job, service }: JobService,
): readonly EndpointRow[] {
  const slots = state.slotsOfJob(job.name).get(service.name)?.values() ?? [];
  return [...slots].flat().flatMap((task) => endpointRow(task, state) ?? []);
}

export function endpointView(state: ClusterState, row: EndpointRow): EndpointView {
  const nodeName = state.nodes.get(row.node)?.name ?? row.node;
  return { slot: `${row.service}.${row.slot}`, address: row.address, nodeName, state: row.state };
}

export function nodeOverlayView(state: ClusterState, node: NodeRecord): NodeOverlayView {
  const { overlay, subnet } = node;
  if (overlay?.kind !== "on" || subnet === undefined) {
    const hint = overlay?.kind === "off" ? overlay.hint : "";
    return { status: "off", reason: whyNoOverlay(node) ?? "", hint };
  }
  const unreachable = overlay.unreachable.flatMap((id) => state.nodes.get(id)?.name ?? []);
  const conflicts = (overlay.yielded ?? []).flatMap((each) =>
    state.jobs.where(ingressOfJob, each.port).map(({ name }) => ({ ...each, job: name })),
  );
  const more = conflicts.length > 0 && { conflicts };
  return { status: "on", subnet, port: overlay.port, unreachable, ...more };
}

export function listServices(state: ClusterState): readonly ServiceAddressView[] {
  const views = [...state.jobs.values()].flatMap((job) => {
    const { services } = jobView(state, job);
    return job.spec.services.map((service, i): ServiceAddressView => ({
      name: `${job.name}.${service.name}`,
      address: service.overlay?.address ?? null,
      endpointMode: service.endpointMode ?? "vip",
      healthy: services[i]?.healthy ?? 0,
      desired: services[i]?.desired ?? 0,
      ...endsOf(services[i] ?? {}),
      ports: job.stopped.includes(service.name) ? [] : ingressPorts(service),
      nodePorts: portsOnNodes(state, job.name, service.name),
      networks: networkKeys(job.name, service),
    }));
  });
  return views.toSorted(byName);
}

type Ends = Pick<ServiceAddressView, "complete" | "ended">;

function endsOf({ complete = 0, ended = 0 }: Ends): Ends {
  return { ...(complete > 0 && { complete }), ...(ended > 0 && { ended }) };
}

function portsOnNodes(
  state: ClusterState,
  job: string,
  service: string,
): ServiceAddressView["nodePorts"] {
  const tasks = [...(state.slotsOfJob(job).get(service)?.values() ?? [])].flat();
  const ports = tasks
    .flatMap((task) => (isTerminal(task.state) ? [] : nodePorts(task)))
    .map(({ host, container, protocol }) => ({ host, container, protocol }));
  return [...new Map(ports.map((port) => [portName(port), port])).values()];
}

/** Lists the created networks and those of services that are not stopped, or returns one. */
export function listNetworks(state: ClusterState, only: string | null): QueryResult {
  const groups = joinsOf(
    only === null ? allServices(state) : servicesOf(state.jobs.where(networksOfJob, only)),
  );
  const namesIn = (all: typeof groups): ReadonlySet<string> =>
    new Set([...all.keys(), ...state.networks.keys()]);
  const internal = internalNetworks(state);
  const viewOf = (name: string): NetworkView => {
    const group = groups.get(name) ?? [];
    const isOverlay =
      group.length === 0
        ? [...state.nodes.values()].some(carries)
        : group.some(({ member }) => needsAddress(member.service));
    const usual = isOverlay ? "overlay" : "bridge";
    const services = group.map(({ member, network }) => ({
      name: member.key,
      address: member.service.overlay?.address ?? null,
      aliases: aliasesIn(network, member.service),
      tasks: endpointsOf(state, member)
        .filter(({ networks }) => networks.includes(name))
        .map((row) => endpointView(state, row)),
    }));
    return {
      name,
      driver: group.flatMap(({ network }) => network.driver ?? [])[0] ?? usual,
      internal: internal.has(name) || state.networks.get(name)?.isInternal === true,
      ...(state.networks.has(name) ? { created: true } : {}),
      services: services.toSorted(byName),
    };
  };
  if (only === null) return { kind: "ok", body: [...namesIn(groups)].toSorted().map(viewOf) };
  if (groups.has(only) || state.networks.has(only)) return { kind: "ok", body: viewOf(only) };
  const hint = didYouMean(only, namesIn(joinsOf(allServices(state))), "orch network ls");
  return {
    kind: "refused",
    fault: fault("not-found", `There is no network "${only}"`, hint, { network: only }),
  };
}

interface Join {
  readonly member: JobService;
  readonly network: NetworkSpec;
}

/** Groups the services that are not stopped by their networks. */
function joinsOf(services: readonly JobService[]): ReadonlyMap<string, readonly Join[]> {
  const joins = services.flatMap((member) =>
    isStopped(member) ? [] : networksOf(member.service).map((network) => ({ member, network })),
  );
  return Map.groupBy(joins, ({ member, network }) => networkKey(member.job.name, network));
}

/**
 * The services with labels for Traefik, those of the oldest job first. `task`: the proxy that asks,
 * which sees only its own networks. Null for an administrator.
 */
export function listProxied(state: ClusterState, task: string | null): QueryResult {
  const proxy = task === null ? null : state.tasks.get(taskId(task));
  if (proxy === undefined)
    return { kind: "refused", fault: fault("not-found", `There is no task "${task}"`, "") };
  const present =
    proxy && state.jobs.get(proxy.job)?.spec.services.find(({ name }) => name === proxy.service);
  if (proxy !== null && present?.labels?.["orch.proxy"] !== "traefik") {
    const message = `${proxy.job}.${proxy.service} may not read the labels of other services`;
    return {
      kind: "refused",
      fault: fault("forbidden", message, "Add `orch.proxy: traefik` to its `deploy.labels`."),
    };
  }
  const visible = proxy && networkKeys(proxy.job, proxy.spec);
  const body = allServices(state)
    .filter((member) => needsAddress(member.service) && !isStopped(member))
    .toSorted((a, b) => a.job.createdAtMs - b.job.createdAtMs)
    .flatMap((member) => {
      const proxied = proxiedService(member.job.name, member.service);
      const networks = networkKeys(member.job.name, member.service);
      if (proxied === null || visible?.some((key) => networks.includes(key)) === false) return [];
      const targets = targetsOf(endpointsOf(state, member), new Set());
      return { ...proxied, addresses: targets.map(({ address }) => address) };
    });
  return { kind: "ok", body };
}

/**
 * The ports that a job would newly take on every node, and the nodes to ask about them. Ports that
 * orch already uses are left out, because the state itself decides about those.
 */
export function newPorts(
  state: ClusterState,
  spec: JobSpec,
): {
  readonly ports: readonly string[];
  readonly nodes: readonly Pick<NodeRecord, "id" | "name">[];
} {
  if (!state.usesOverlay(spec)) return { ports: [], nodes: [] };
  const services = spec.services.map((service) => withoutNarrowed(state, spec.name, service));
  const ports = [...new Set(services.flatMap(fixedIngressPorts))].filter(
    (port) => !state.jobs.hasAny(ingressOfJob, port) && !state.tasks.hasAny(portsOfTask, port),
  );
  const nodes = [...state.nodes.values()].filter(
    (node) => carries(node) && node.liveness === "ready",
  );
  return { ports, nodes: nodes.map(({ id, name }) => ({ id, name })).toSorted(byName) };
}

/** The ports that ready nodes have yielded, with those nodes. A job's routes need the ingress's. */
export function yieldedPorts(state: ClusterState, job: string | null): ReturnType<typeof newPorts> {
  const yielding = [...state.nodes.values()].flatMap(({ id, name, liveness, overlay }) =>
    liveness === "ready" && overlay?.kind === "on" && overlay.yielded !== undefined
      ? { id, name, all: overlay.yielded }
      : [],
  );
  if (yielding.length === 0) return { ports: [], nodes: [] };
  const services = job === null ? null : (state.jobs.get(job)?.spec.services ?? []);
  const wanted = new Set(services?.flatMap(ingressPorts).map(portName));
  if (services?.some(({ routes }) => routes !== undefined))
    for (const port of proxyPorts(settingsIn(state.configs.get(INGRESS_SETTINGS)?.data ?? "")))
      wanted.add(port);
  const found = yielding.flatMap(({ id, name, all }) => {
    const ports = all.map(({ port }) => port).filter((port) => job === null || wanted.has(port));
    return ports.length === 0 ? [] : { node: { id, name }, ports };
  });
  const ports = [...new Set(found.flatMap((each) => each.ports))];
  return { ports, nodes: found.map(({ node }) => node) };
}

/** A port that its networks keep closed or bind to one address need not be free everywhere. */
function withoutNarrowed(state: ClusterState, name: string, service: ServiceSpec): ServiceSpec {
  const { jobs, networks, nodes, featureLevel } = state;
  const job = jobs.get(name);
  if (service.ports.length === 0 || featureLevel < 5 || (job && hasSwarmMeaning(job)))
    return service;
  const binding = bindingOf(name, service, {
    jobs,
    networks,
    nodes,
    homes: new Set(),
    isOpen: false,
  });
  return { ...service, ports: service.ports.filter((port) => !isNarrowed(port, binding)) };
}

const ingressOfJob = byService((service, _, { stopped }) =>
  stopped?.includes(service.name) ? [] : ingressPorts(service).map(portName),
);

function portsOfTask({ state, ports }: Task): readonly string[] {
  return isTerminal(state) ? [] : ports.map(portName);
}

function byName(a: { readonly name: string }, b: { readonly name: string }): number {
  return a.name < b.name ? -1 : 1;
}
