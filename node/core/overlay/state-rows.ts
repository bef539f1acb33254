import { fillTemplates } from "../../../state/tasks/templates.ts";
import { portKey } from "../../../state/jobs/allocation.ts";
import type { ClusterState } from "../../../state/cluster.ts";
import { isUnknown } from "../../../state/tasks/engine.ts";
import { portsOfJob } from "../../../state/indexes.ts";
import { type Job, mayStillServe } from "../../../state/jobs/job.ts";
import type { NodeRecord } from "../../../state/nodes/node-record.ts";
import { carries, ingressPorts, morePorts } from "../../../state/overlay/membership.ts";
import { takenPorts } from "../../../state/overlay/handover.ts";
import { heirOf } from "../../../state/ingress/heirs.ts";
import { withHostname } from "../../../state/overlay/hostname.ts";
import { aliasesIn, networkKey, networksOf } from "../../../state/overlay/networks.ts";
import type { EndpointRow, IngressPort, PeerRow, ServiceRow } from "../../../state/overlay/rows.ts";
import { swarmIdentity, swarmTaskName } from "../../../state/tasks/swarm-identity.ts";
import { judgedUpdate } from "../../../scheduler/rollout/answers.ts";
import { releaseId } from "../../../state/ingress/answers.ts";
import { servedRoutes } from "../../../state/ingress/guards.ts";
import { canaryId } from "../../../state/jobs/canary.ts";
import { isOutdated, openCanary, openRollout } from "../../../state/jobs/rollout.ts";
import { isSuccessor, isTerminal, type Task } from "../../../state/tasks/task.ts";
import { type IngressSettings, routeKey } from "../../../state/ingress/routes.ts";
import { hasSameTasks } from "../../../state/services/service-change.ts";
import type { ServiceSpec } from "../../../state/spec.ts";
import { ownerOf } from "../../../state/services/owner.ts";
import { isWorker } from "../../../state/nodes/role.ts";
import { runsProxy } from "../../../state/ingress/proxies.ts";
import { ROUTED, topicsOfTask } from "../../../state/overlay/topics.ts";
import { isAvoided } from "../../../state/nodes/degradation.ts";
import { isDenied } from "../../../state/data/clones.ts";
import { openTakeOver } from "../../../state/data/take-overs.ts";
import {
  isKept,
  listensOnHost,
  obeysFirewalls,
  outerNodePorts,
} from "../../../state/ports/kept-ports.ts";

/* Derives the rows of the overlay from the replicated state. */

/** Whether the engine publishes ports for a task that has no row, as in `network_mode: bridge`. */
export function publishesOutside({ address, ports, spec }: Task): boolean {
  return address === null && ports.length > 0 && !listensOnHost(spec);
}

/** `ingress`: the present settings of the ingress. */
export function peerRow(
  node: NodeRecord | undefined,
  cluster: ClusterState,
  ingress: IngressSettings | null,
): PeerRow | null {
  if (node?.overlay?.kind !== "on" || node.subnet === undefined) return null;
  const { id, name, subnet, addresses } = node;
  const { publicKey, port, unreachable } = node.overlay;
  const isDown = node.liveness === "down";
  const outside = cluster
    .tasksOfNode(id)
    .filter(publishesOutside)
    .flatMap((task) => {
      const job = cluster.jobs.get(task.job);
      if (job === undefined || isTerminal(task.state) || !obeysFirewalls(job, cluster)) return [];
      return filteredPortsOf(task, job).filteredPorts ?? [];
    });
  const filteredPorts = outside.toSorted((a, b) => (portKey(a) < portKey(b) ? -1 : 1));
  const row = {
    node: id,
    name,
    subnet,
    publicKey,
    port,
    addresses,
    isDown,
    unreachable,
    ...(filteredPorts.length > 0 && { filteredPorts }),
  };
  if (!isWorker(node)) return row;
  // A process has no row of its own, from which other nodes could tell what it may reach.
  const processes = cluster.tasksOfNode(id).filter(({ address }) => address === null);
  const topics = [
    ...processes.flatMap(topicsOfTask),
    ...(runsProxy(ingress, node) ? [ROUTED] : []),
  ];
  return { ...row, workerTopics: [...new Set(topics)].toSorted() };
}

/**
 * A stopped service keeps its row until its tasks have ended, because the services that depend on
 * it stop first, and may have last words for it.
 */
export function serviceRows(
  job: Job | undefined,
  cluster: ClusterState,
  services: readonly ServiceSpec[] = job?.spec.services ?? [],
): readonly ServiceRow[] {
  const stopped = new Set(job?.stopped);
  return services.flatMap((service) => {
    const { name } = service;
    const address = service.overlay?.address ?? null;
    if (job === undefined || address === null) return [];
    const left = stopped.has(name) ? liveTasks(cluster, job.name, name) : null;
    if (left?.length === 0) return [];
    const taken = takenPorts(service);
    const isHeld = left?.some(({ desired }) => desired === "running") === true;
    const ports = (taken?.length === 0 ? [] : ingressPorts(service)).filter(
      (port) => left === null || (isHeld && isUnclaimed(port, cluster)),
    );
    return {
      key: `${job.name}.${name}`,
      job: job.name,
      name,
      address,
      isDnsrr: service.endpointMode === "dnsrr",
      networks: networksOf(service).map((network) => ({
        key: networkKey(job.name, network),
        aliases: aliasesIn(network, service),
      })),
      ports,
      ...(taken !== null && left === null && { takenPorts: taken }),
      ...(ports.length > 0 &&
        obeysFirewalls(job, cluster) && { filtering: { except: job.keptPorts ?? [] } }),
      ...(service.routes !== undefined &&
        left === null && { routes: servedRoutes(job, service, cluster.versionsOf(job.name)) }),
    };
  });
}

function liveTasks(cluster: ClusterState, job: string, service: string): readonly Task[] {
  const slots = cluster.slotsOfJob(job).get(service)?.values() ?? [];
  return [...slots].flat().filter(({ address, state }) => address !== null && !isTerminal(state));
}

/** A stop frees a port for other jobs at once, so the service keeps it only if none has it. */
function isUnclaimed(port: IngressPort, { jobs }: ClusterState): boolean {
  return jobs.where(portsOfJob, portKey(port)).length === 1;
}

function withPortsOf(spec: ServiceSpec, service: ServiceSpec = spec): ServiceSpec {
  const more = morePorts(service);
  if (spec.overlay === undefined || more.length + morePorts(spec).length === 0) return spec;
  return { ...spec, overlay: { ...spec.overlay, morePorts: more } };
}

/** `internal`: the keys of the networks that any job declares as internal. */
export function endpointRow(
  task: Task | undefined,
  cluster: ClusterState,
  internal?: ReadonlySet<string>,
): EndpointRow | null {
  if (task === undefined || task.address === null || task.node === null) return null;
  const node = cluster.nodes.get(task.node);
  // No packet reaches a task whose node has lost the overlay.
  if (node === undefined || !carries(node)) return null;
  const state = stateOf(task, node, cluster.jobs.get(task.job));
  if (state === null) return null;
  const { job, spec } = task;
  const networks = networksOf(spec);
  const isIsolated = isDenied(cluster, ownerOf(job, spec), "outbound");
  const { dnsSearch, externalLinks } = spec.options;
  const texts = { options: withHostname(task), environment: {}, volumes: [], usedVolumes: [] };
  const owner = cluster.jobs.get(job);
  const service = owner?.spec.services.find(({ name }) => name === task.service);
  const mayHaveHeir = owner !== undefined && service === undefined;
  const heir = mayHaveHeir ? heirOf(cluster, owner, task) : undefined;
  const taken = (takenPorts(service ?? {}) ?? []).map(({ host, container, protocol }) => ({
    host,
    container,
    protocol,
  }));
  return {
    task: task.id,
    job: ownerOf(job, spec),
    service: `${job}.${heir?.name ?? task.service}`,
    slot: task.slot,
    node: node.id,
    address: task.address,
    state,
    networks: networks.map((network) => networkKey(job, network)),
    // A scaling changes the ports of a range, and keeps the tasks.
    ports: [...ingressPorts(withPortsOf(spec, service)), ...taken],
    ...(owner && obeysFirewalls(owner, cluster) && filteredPortsOf(task, owner)),
    ...(cluster.featureLevel >= 5 && ipv6PortsOf(spec, node)),
    ...(isIsolated && { isIsolated }),
    isInternal:
      isIsolated ||
      networks.every(
        (each) => each.isInternal === true || internal?.has(networkKey(job, each)) === true,
      ),
    name: swarmTaskName(swarmIdentity(task, node.id, cluster)),
    hostname: fillTemplates(texts, { task, node, state: cluster }).options.hostname ?? null,
    resolvers: spec.options.dns ?? [],
    ...(dnsSearch === undefined ? {} : { searchDomains: dnsSearch }),
    ...(externalLinks === undefined ? {} : { links: externalLinks }),
    ...ownRoutes(task, owner, heir ?? service),
    ...(isAvoided(node) && { isAvoided: true }),
    ...(state === "unready" && isTakenOver(cluster, job) && { servesEarly: true }),
    ...(spec.active && { role: roleOf(task, cluster) }),
    ...(owner && state === "unknown" && shareOf(task, owner, service)),
    ...(owner && service && releaseOf(task, owner, service, cluster)),
  };
}

/** A take-over has stopped a site that worked, and the first health check may be 30 s away. */
function isTakenOver(cluster: ClusterState, job: string): boolean {
  return cluster.featureLevel >= 5 && openTakeOver(cluster, job) !== undefined;
}

function filteredPortsOf(task: Task, job: Job): Pick<EndpointRow, "filteredPorts"> {
  const filteredPorts = outerNodePorts(task).filter(
    (port) => !isKept(job.keptPorts, task.node, port),
  );
  return filteredPorts.length === 0 ? {} : { filteredPorts };
}

function ipv6PortsOf({ ports }: ServiceSpec, node: NodeRecord): Pick<EndpointRow, "ipv6Ports"> {
  const ipv6Ports = ports.flatMap(({ container, protocol, mode, address }) => {
    const bound = address ?? (mode === "host" ? node.publishAddress : "");
    return bound.includes(":") && bound !== "::1" ? { container, protocol } : [];
  });
  return ipv6Ports.length === 0 ? {} : { ipv6Ports };
}

function releaseOf(
  task: Task,
  job: Job,
  service: ServiceSpec,
  cluster: ClusterState,
): Pick<EndpointRow, "release"> {
  const update = isOutdated(job, task) ? null : judgedUpdate(cluster, job, service);
  return update === null ? {} : { release: releaseId(job.name, update) };
}

function shareOf(task: Task, job: Job, service?: ServiceSpec): Pick<EndpointRow, "canary"> {
  const { servesAtMs } = openCanary(openRollout(job, task.service)) ?? {};
  if (servesAtMs === undefined || service?.canary === undefined) return {};
  if (!isSuccessor(task) || isOutdated(job, task) || task.pause !== null) return {};
  const id = canaryId(job.name, task.service, servesAtMs);
  return { canary: { id, percent: service.canary.percent } };
}

/**
 * If only orch has ended on the machine of a primary, that goes on working, and no other replica
 * takes over. So a task that was active when it was lost keeps its role until another one gets it.
 */
function roleOf(task: Task, cluster: ClusterState): NonNullable<EndpointRow["role"]> {
  const { job, service, isActive, activeUntilMs, finishedAtMs } = task;
  if (task.state !== "lost") return isActive ? "active" : "passive";
  if (activeUntilMs !== finishedAtMs) return "passive";
  const others = [...(cluster.slotsOfJob(job).get(service)?.values() ?? [])].flat();
  const hasTakenOver = (other: Task): boolean =>
    other.isActive === true || (other.activeUntilMs ?? 0) > activeUntilMs;
  return others.some(hasTakenOver) ? "passive" : "active";
}

/**
 * An update may change the image together with its port or protocol. If these change alone, that
 * is a fix. A task's own spec lacks such fixes, but the version that the update replaces has them.
 */
function ownRoutes(
  task: Task,
  job: Job | undefined,
  service: ServiceSpec | undefined,
): Pick<EndpointRow, "routePorts" | "routeProtocols"> {
  if (job === undefined || service?.routes === undefined) return {};
  if (hasSameTasks(task.spec, service)) return { routePorts: [] };
  const before = openRollout(job, task.service)?.from?.spec;
  const { routes = [] } = before && hasSameTasks(task.spec, before) ? before : task.spec;
  const pairs = service.routes.flatMap((wanted) =>
    routes.filter((own) => routeKey(own) === routeKey(wanted)).map((own) => ({ wanted, own })),
  );
  const routePorts = pairs
    .filter(({ wanted, own }) => wanted.port !== own.port)
    .map(({ wanted, own }) => ({ wanted: wanted.port, own: own.port }));
  const routeProtocols = pairs
    .filter(({ wanted, own }) => wanted.protocol !== own.protocol)
    .map(({ own }) => ({ route: routeKey(own), own: own.protocol ?? null }));
  return { routePorts, ...(routeProtocols.length > 0 && { routeProtocols }) };
}

function stateOf(task: Task, node: NodeRecord, job: Job | undefined): EndpointRow["state"] | null {
  if (node.shutdown?.phase === "stopping") return isTerminal(task.state) ? null : "draining";
  if (isTerminal(task.state)) return mayStillServe(task, node, job) ? "unknown" : null;
  if (task.desired === "stopped") return "draining";
  if (task.state !== "running" || task.pause === "restart" || task.pause === "order")
    return "waiting";
  if (task.pause === "unseen") return "unknown";
  if (task.healthy === false) return "unready";
  // A task on trial gets connections only if no other task of its service can take them.
  return task.trial !== undefined || isUnknown(task, node) ? "unknown" : "serving";
}
