import { presentData } from "../../../state/apply/pins.ts";
import type { ClusterState } from "../../../state/cluster.ts";
import type { Config, ConfigKind } from "../../../state/config.ts";
import type { Job } from "../../../state/job.ts";
import { isLoginName } from "../../../state/names.ts";
import type { NetworkRecord } from "../../../state/network-record.ts";
import type { NodeRecord } from "../../../state/node-record.ts";
import { networkKey, networksOf } from "../../../state/overlay/networks.ts";
import type { ServiceRecord } from "../../../state/service-record.ts";
import type { NetworkSpec, ServiceSpec } from "../../../state/spec.ts";
import {
  swarmConfigId,
  swarmNetworkId,
  swarmNodeId,
  swarmServiceId,
} from "../../../state/swarm/ids.ts";
import { swarmConfigName, swarmServiceName } from "../../../state/swarm/names.ts";

/* The things of the state, under the ids and names that Docker's tools know. */

interface Entry {
  readonly id: string;
  readonly name: string;
}

export interface ServiceEntry extends Entry {
  readonly job: Job;
  readonly spec: ServiceSpec;
  readonly record: ServiceRecord;
}

export interface NodeEntry extends Entry {
  readonly node: NodeRecord;
}

export interface ConfigEntry extends Entry {
  readonly config: Config;
}

export interface NetworkEntry extends Entry {
  /** Undefined if the network exists only because services join it. */
  readonly record: NetworkRecord | undefined;
  readonly members: readonly { readonly service: ServiceEntry; readonly network: NetworkSpec }[];
}

const serviceIds = new WeakMap<ServiceRecord, string>();

export function serviceEntries(state: ClusterState): readonly ServiceEntry[] {
  return [...state.jobs.values()].flatMap((job) =>
    job.spec.services.flatMap((spec) => {
      const record = state.serviceRecord(job.name, spec.name);
      if (record === undefined) return [];
      const name = swarmServiceName(job.name, spec);
      const id = serviceIds.get(record) ?? swarmServiceId(record);
      serviceIds.set(record, id);
      return { id, name, job, spec, record };
    }),
  );
}

export function nodeEntries(state: ClusterState): readonly NodeEntry[] {
  return [...state.nodes.values()].map((node) => ({
    id: swarmNodeId(node.id),
    name: node.name,
    node,
  }));
}

/**
 * One that came with a job is shown while the job's services use it. If its usual name is taken, it
 * is called `<job>/<name>`.
 */
export function configEntries(state: ClusterState, kind: ConfigKind): readonly ConfigEntry[] {
  const rows = kind === "config" ? state.configs : state.secrets;
  const taken = new Set(rows.keys());
  return [...rows].flatMap(([key, config]) => {
    if (isLoginName(config.name) || shownData(state, kind, config) === null) return [];
    const name = taken.has(swarmConfigName(config)) ? key : swarmConfigName(config);
    taken.add(name);
    return { id: swarmConfigId(kind, config), name, config };
  });
}

/** The content that services get now. Null if it was removed, or if its job no longer uses it. */
export function shownData(state: ClusterState, kind: ConfigKind, config: Config): string | null {
  if (config.job === null) return config.isRemoved === true ? null : config.data;
  const job = state.jobs.get(config.job);
  return job === undefined || job.removing ? null : presentData(job.spec, kind, config);
}

/** The network of a service for which a client has asked for none. No other service is in it. */
export function loneNetwork({ name }: Pick<ServiceSpec, "name">): NetworkSpec {
  return { name: `${name}.alone` };
}

export function shownNetworks(spec: ServiceSpec): readonly NetworkSpec[] {
  return networksOf(spec).filter(({ name }) => name !== loneNetwork(spec).name);
}

export function networkEntries(state: ClusterState): readonly NetworkEntry[] {
  const members = Map.groupBy(
    serviceEntries(state).flatMap((service) =>
      shownNetworks(service.spec).map((network) => ({ service, network })),
    ),
    ({ service, network }) => networkKey(service.job.name, network),
  );
  return [...new Set([...state.networks.keys(), ...members.keys()])].map((name) => {
    const record = state.networks.get(name);
    return { id: swarmNetworkId(name, record), name, record, members: members.get(name) ?? [] };
  });
}
