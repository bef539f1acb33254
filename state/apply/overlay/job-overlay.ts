import { type Fault, fault } from "../../../lib/errors.ts";
import { nodePorts, portKey } from "../../jobs/allocation.ts";
import { hasDriver, neededDriver } from "../../tasks/engine.ts";
import { same } from "../../equal.ts";
import { jobOfVolume, portsOfJob } from "../../indexes.ts";
import type { Job } from "../../jobs/job.ts";
import { carries, ingressHost, morePorts } from "../../overlay/membership.ts";
import { isIngress, mayJoinOverlay, networkKey, networksOf } from "../../overlay/networks.ts";
import { portName } from "../../overlay/rows.ts";
import type { JobSpec, PortSpec, ServiceSpec } from "../../spec.ts";
import type { Tables } from "../../tables/tables.ts";
import { isTerminal } from "../../tasks/task.ts";
import type { VolumeRecord } from "../../tasks/volume.ts";
import { serviceAddresses } from "./addresses.ts";
import { withCreatedNetworks } from "./networks.ts";
import { routeConflict } from "../ingress/job-routes.ts";
import { checkServiceSizes } from "../size-limits.ts";
import { isChosen } from "../../services/chosen.ts";
import { MAX_NARROW_PORTS } from "../../schemas/services/service.ts";
import { byService, serviceNamed } from "../../jobs/service-index.ts";
import { writerConflict } from "../../clones/writers.ts";

/** Where a port without a number is published. Docker Swarm uses the same range. */
const INGRESS_RANGE = { first: 30_000, last: 32_767 };

interface Circumstances {
  /** The services that will not run. */
  readonly stopped: readonly string[];
  /** The places of data that come with the job, and are not in the state yet. */
  readonly volumes?: readonly VolumeRecord[] | undefined;
  /** If set, all other services stay as they are, and the job stays in or out of the overlay. */
  readonly only?: readonly string[] | undefined;
  readonly staysOutside?: boolean;
}

/**
 * Returns the spec with the addresses and ports that its services have in the overlay. A service
 * keeps them over all versions of its job. What the submitted spec says about them is ignored.
 * A fault means that nothing was changed.
 */
export function joinOverlay(
  tables: Tables,
  old: Job | undefined,
  submitted: JobSpec,
  { stopped, volumes = [], only, staysOutside = false }: Circumstances,
): JobSpec | Fault {
  const bare = withCreatedNetworks(tables, withoutOverlay(submitted, only));
  const refusal =
    checkServiceSizes(bare) ??
    writerConflict(tables.data, bare, stopped) ??
    routeConflict(tables, bare, stopped);
  if (refusal !== null) return refusal;
  const settled = only === undefined ? undefined : old?.spec.services.find(mayJoinOverlay);
  const isUsed = settled ? settled.overlay !== undefined : usesOverlay(tables, old, bare, volumes);
  if (!isUsed || staysOutside) return portConflict(tables, bare, stopped) ?? bare;
  const before = new Map(old?.spec.services.map((service) => [service.name, service]));
  const choosePort = portChooser(tables, bare);
  const services: ServiceSpec[] = [];
  for (const service of bare.services) {
    if (!isChosen(only, service.name)) {
      services.push(service);
      continue;
    }
    const joins = mayJoinOverlay(service);
    const earlier = before.get(service.name);
    const ports = service.ports.map((port) =>
      joins && isIngress(port) ? (port.host ?? choosePort(port, earlier)) : null,
    );
    if (ports.includes(0)) return noFreePort(bare.name, service.name);
    const overlay = { address: joins ? (earlier?.overlay?.address ?? null) : null, ports };
    services.push(joins || service.image === null ? { ...service, overlay } : service);
  }
  const problem =
    networkConflict(tables, bare) ??
    siblingConflict({ ...bare, services }, only) ??
    portConflict(tables, { ...bare, services }, stopped);
  if (problem !== null) return problem;
  const newNames = services.filter(isNew).map(({ name }) => name);
  const addresses = serviceAddresses(tables, bare.name, newNames);
  if (addresses === null) return noFreeAddress(bare.name, tables.cluster.overlayRange);
  const addressed = services.map((service) => {
    if (service.overlay === undefined || !isNew(service)) return service;
    return { ...service, overlay: { ...service.overlay, address: addresses.shift() ?? null } };
  });
  return withMorePorts(tables, old, { ...bare, services: addressed }, only);
}

/** Publishes one number of a range of host ports for each replica, as far as they are free. */
export function withMorePorts(
  tables: Tables,
  old: Job | undefined,
  spec: JobSpec,
  only: readonly string[] | undefined,
): JobSpec {
  const hasRange = spec.services.some(({ ports }) => ports.some(({ hostRange }) => hostRange));
  if (tables.cluster.featureLevel < 5 || !hasRange) return spec;
  const choosePort = portChooser(tables, spec);
  const named = new Set(claimsOf(spec, []).flatMap((it) => (it.isMore ? [] : portKey(it.port))));
  const services = spec.services.map((service) => {
    if (service.overlay === undefined || !isChosen(only, service.name)) return service;
    const earlier = morePorts((old && serviceNamed(old.spec, service.name)) ?? {});
    const more = service.ports.flatMap((port, i) => {
      const { container, protocol, hostRange } = port;
      if (hostRange === undefined || ingressHost(service, i) === null) return [];
      const kept = earlier
        .filter((it) => it.container === container && it.protocol === protocol)
        .filter((it) => it.host >= hostRange.first && it.host <= hostRange.last)
        .filter((it) => !named.has(portKey(it)));
      const wanted = Math.min(service.replicas - 1, hostRange.last - hostRange.first);
      return Array.from({ length: Math.min(wanted, MAX_NARROW_PORTS) }, (_, n) => ({
        host: kept[n]?.host ?? choosePort(port, undefined),
        container,
        protocol,
      })).filter(({ host }) => host !== 0);
    });
    const { morePorts: _earlier, ...overlay } = service.overlay;
    const added = more.length > 0 && { morePorts: more.slice(0, MAX_NARROW_PORTS) };
    return { ...service, overlay: { ...overlay, ...added } };
  });
  return { ...spec, services };
}

function isNew(service: ServiceSpec): boolean {
  return mayJoinOverlay(service) && service.overlay?.address === null;
}

export function withoutOverlay(spec: JobSpec, only?: readonly string[]): JobSpec {
  if (spec.services.every(({ overlay }) => overlay === undefined)) return spec;
  const services = spec.services.map((service) => {
    if (service.overlay === undefined || !isChosen(only, service.name)) return service;
    const { overlay: _overlay, ...bare } = service;
    return bare;
  });
  return { ...spec, services };
}

export function usesOverlay(
  tables: Tables,
  old: Job | undefined,
  spec: JobSpec,
  volumes: readonly VolumeRecord[],
): boolean {
  const container = spec.services.find(mayJoinOverlay);
  if (container === undefined) return false;
  const nodes = [...tables.nodes.rows.values()];
  const carriers = nodes.filter(carries);
  if (carriers.length === 0) return false;
  const withEngine = nodes.filter(
    (node) => node.mayWork && hasDriver(node, neededDriver(container)),
  );
  if (withEngine.length > 0 && !withEngine.some(carries)) return false;
  if (old?.spec.services.some(({ overlay }) => overlay !== undefined) === true) return true;
  // On a single machine, the networks of the engine let all its nodes take part.
  const isShared = nodes.some(({ overlay }) => overlay?.kind === "off" && overlay.sharesMachine);
  if (carriers.length === 1 && isShared) return false;
  // A job that is at home on a node without the overlay could no longer run there.
  const homes = new Set([
    ...volumes.map(({ node }) => node),
    ...tables.tasks.ofJob(spec.name).map((task) => (isTerminal(task.state) ? null : task.node)),
    ...tables.volumes.rows
      .where(jobOfVolume, spec.name)
      .flatMap(({ node, anonymous }) => (anonymous ? [] : node)),
  ]);
  return nodes.every((node) => carries(node) || !homes.has(node.id));
}

interface Claim {
  readonly service: string;
  readonly port: { readonly host: number; readonly protocol: PortSpec["protocol"] };
  readonly isEverywhere: boolean;
  /** Set if it is one of `morePorts`. */
  readonly isMore?: true;
}

/** The host ports that the services of a job need. */
function claimsOf(spec: JobSpec, stopped: readonly string[]): readonly Claim[] {
  const more = spec.services.flatMap((each) =>
    (stopped.includes(each.name) ? [] : morePorts(each)).map(({ host, protocol }): Claim => {
      const service = `${spec.name}.${each.name}`;
      return { service, port: { host, protocol }, isEverywhere: true, isMore: true };
    }),
  );
  const own = spec.services.flatMap((service) =>
    service.ports.flatMap(({ host: asked, protocol }, i) => {
      const everywhere = ingressHost(service, i);
      const host = everywhere ?? asked;
      if (host === null || stopped.includes(service.name)) return [];
      const port = { host, protocol };
      return { service: `${spec.name}.${service.name}`, port, isEverywhere: everywhere !== null };
    }),
  );
  return [...own, ...more];
}

/** Returns a function that finds a number for a port without one. It returns 0 if none is free. */
function portChooser(
  tables: Tables,
  spec: JobSpec,
): (port: PortSpec, earlier: ServiceSpec | undefined) => number {
  const own = new Set(portsOfJob({ spec }));
  return (port, earlier) => {
    const { protocol, hostRange = INGRESS_RANGE } = port;
    const kept =
      earlier?.overlay?.ports[earlier.ports.findIndex((each) => same(each, port))] ?? null;
    if (kept !== null && !own.has(portKey({ host: kept, protocol }))) return kept;
    const nodes = [...tables.nodes.rows.keys()];
    for (let host = hostRange.first; host <= hostRange.last; host++) {
      const key = portKey({ host, protocol });
      if (own.has(key) || tables.jobs.rows.hasAny(portsOfJob, key)) continue;
      if (nodes.some((node) => tables.tasks.allocated(node).hostPorts.has(key))) continue;
      own.add(key);
      return host;
    }
    return 0;
  };
}

/** Finds a port that this job and another running job need, one of them on every node. */
export function portConflict(
  tables: Tables,
  spec: JobSpec,
  stopped: readonly string[],
): Fault | null {
  const wanted = new Map(claimsOf(spec, stopped).map((claim) => [portKey(claim.port), claim]));
  if (wanted.size === 0) return null;
  for (const job of tables.jobs.rows.where(portsOfJob, ...wanted.keys())) {
    for (const other of job.name === spec.name ? [] : claimsOf(job.spec, job.stopped)) {
      const own = wanted.get(portKey(other.port));
      if (own === undefined || !(own.isEverywhere || other.isEverywhere)) continue;
      return portTaken(spec.name, own, other.service);
    }
  }
  for (const [key, own] of wanted) {
    const holder = own.isEverywhere ? chosenFor(tables, key, spec.name) : null;
    if (holder !== null) return portTaken(spec.name, own, holder);
  }
  return null;
}

/** Finds a port of the services `names` that another service of the same job already has. */
function siblingConflict(spec: JobSpec, names: readonly string[] = []): Fault | null {
  const claims = names.length === 0 ? [] : claimsOf(spec, []);
  const chosen = new Set(names.map((name) => `${spec.name}.${name}`));
  for (const own of claims.filter(({ service }) => chosen.has(service))) {
    const other = claims.find(
      (each) => each.service !== own.service && each.isEverywhere && same(each.port, own.port),
    );
    if (other !== undefined) return portTaken(spec.name, own, other.service);
  }
  return null;
}

/** Returns another job's service to which the scheduler has given this port, or null. */
function chosenFor(tables: Tables, key: string, job: string): string | null {
  const holder = [...tables.nodes.rows.keys()]
    .filter((node) => tables.tasks.allocated(node).hostPorts.has(key))
    .flatMap((node) => tables.tasks.ofNode(node))
    .filter((task) => task.job !== job && task.desired === "running" && !isTerminal(task.state))
    .filter((task) => tables.jobs.rows.get(task.job)?.stopped.includes(task.service) === false)
    .find((task) => nodePorts(task).some((port) => portKey(port) === key));
  return holder === undefined ? null : `${holder.job}.${holder.service}`;
}

function portTaken(job: string, { service, port }: Claim, holder: string): Fault {
  return fault(
    "conflict",
    `${service} cannot publish port ${portName(port)}, because ${holder} already does`,
    `Choose another port, or run \`orch stop ${holder}\`. Services on different nodes can share a port if both use \`mode: host\`.`,
    { job, port: port.host, holder },
  );
}

const privateKeys = byService((service, job) =>
  networksOf(service).flatMap((network) =>
    network.engineName === undefined ? networkKey(job, network) : [],
  ),
);

/** `a_b_c` would be both the network `b_c` of the job `a`, and the network `c` of the job `a_b`. */
function networkConflict(tables: Tables, spec: JobSpec): Fault | null {
  const own = new Set(privateKeys({ spec }));
  for (const other of tables.jobs.rows.where(privateKeys, ...own)) {
    if (!other.name.startsWith(`${spec.name}_`) && !spec.name.startsWith(`${other.name}_`))
      continue;
    const network = privateKeys(other).find((key) => own.has(key));
    if (network === undefined) continue;
    const message = `Job "${other.name}" already has a network with the full name ${network}`;
    return fault("conflict", message, "Rename the network or the job.", {
      job: spec.name,
      network,
    });
  }
  return null;
}

function noFreePort(job: string, service: string): Fault {
  const message = `No port is free in the range in which ${job}.${service} is to be published`;
  return fault("conflict", message, "Name a free host port, or a larger range.", { job, service });
}

function noFreeAddress(job: string, range: string): Fault {
  const message = `The cluster's range ${range} has too few free addresses for the services of job "${job}"`;
  return fault("conflict", message, "Remove unused jobs with `orch job rm`.", { job, range });
}
