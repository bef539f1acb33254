import type { ClusterState } from "../../../../state/cluster.ts";
import { isIpAddress, isIpSubnet } from "../../../../state/schemas/ip.ts";
import type { NetworkSpec } from "../../../../state/spec.ts";
import { swarmNetworkId } from "../../../../state/swarm/ids.ts";
import { STACK_LABEL } from "../../../../state/swarm/names.ts";
import { dateOf } from "../../../core/views/date.ts";
import type { NetworkEntry } from "../catalog.ts";

/* A network of the cluster in Docker's two forms: that of `/networks`, and that of `/tasks`. */

/** Stands for the ports that every node answers. */
export const INGRESS: NetworkEntry = builtIn("ingress");
/** The networks of each node's engine that a service can join. Lists do not show them. */
export const PREDEFINED: readonly NetworkEntry[] = [builtIn("host"), builtIn("bridge")];

function builtIn(name: string): NetworkEntry {
  return { id: swarmNetworkId(name, undefined), name, record: undefined, members: [] };
}

/** Adds the prefix length to an address of the overlay. All networks share the cluster's range. */
export function withPrefix(
  { overlayRange }: Pick<ClusterState, "overlayRange">,
  address: string,
): string {
  return address + overlayRange.slice(overlayRange.indexOf("/"));
}

type Settings = Omit<NetworkSpec, "name">;

/** What the creator of a network has said about it, or else the job that declares it. */
export function settingsOf(entry: NetworkEntry): Settings {
  if (entry.record !== undefined) return entry.record;
  if (PREDEFINED.includes(entry))
    return { driver: entry.name, labels: { "com.docker.swarm.predefined": "true" } };
  const owner = entry.members.find(({ network }) => network.isExternal !== true);
  if (owner === undefined) return {};
  const { network, service } = owner;
  return { ...network, labels: { ...network.labels, [STACK_LABEL]: service.job.name } };
}

function createdAt(state: ClusterState, entry: NetworkEntry): string {
  if (entry.record !== undefined) return dateOf(entry.record.createdAtMs, state);
  const { members } = entry;
  const times =
    members.length > 0
      ? members.map(({ service }) => service.record.createdAtMs)
      : [...state.nodes.values()].map(({ joinedAtMs }) => joinedAtMs);
  return dateOf(Math.min(state.timeMs, ...times), state);
}

function poolsOf(state: ClusterState, { driver, ipam }: Settings): readonly object[] {
  if (ipam?.pools === undefined)
    return driver === undefined ? [{ Subnet: state.overlayRange }] : [];
  // A file may have any text here. Since Docker 29, a client would refuse the whole answer for it.
  return ipam.pools.map(({ subnet = "", ipRange = "", gateway = "", reserved }) => ({
    Subnet: isIpSubnet(subnet) ? subnet : undefined,
    IPRange: isIpSubnet(ipRange) ? ipRange : undefined,
    Gateway: isIpAddress(gateway) ? gateway : undefined,
    AuxiliaryAddresses:
      reserved && Object.fromEntries(Object.entries(reserved).filter(([, ip]) => isIpAddress(ip))),
  }));
}

/** A network as `/networks` shows it. */
export function showNetwork(state: ClusterState, entry: NetworkEntry): Record<string, unknown> {
  const settings = settingsOf(entry);
  return {
    Name: entry.name,
    Id: entry.id,
    Created: createdAt(state, entry),
    Scope: "swarm",
    Driver: settings.driver ?? "overlay",
    EnableIPv4: settings.hasIpv4 ?? true,
    EnableIPv6: settings.hasIpv6 ?? false,
    IPAM: {
      Driver: settings.ipam?.driver ?? "default",
      Options: settings.ipam?.options ?? null,
      Config: poolsOf(state, settings),
    },
    Internal: settings.isInternal === true,
    Attachable: settings.isAttachable === true,
    Ingress: entry.id === INGRESS.id,
    ConfigFrom: { Network: "" },
    ConfigOnly: false,
    Containers: null,
    Options: settings.driverOptions ?? {},
    Labels: settings.labels ?? {},
  };
}

/** A network as the `NetworksAttachments` of a task show it. */
export function attachedNetwork(state: ClusterState, entry: NetworkEntry): object {
  const settings = settingsOf(entry);
  const { driver: Name = "overlay", driverOptions = {} } = settings;
  const driver = {
    Name,
    Options: Object.keys(driverOptions).length > 0 ? driverOptions : undefined,
  };
  const isIngress = entry.id === INGRESS.id;
  const created = createdAt(state, entry);
  return {
    ID: entry.id,
    Version: { Index: entry.record?.createdIndex },
    CreatedAt: created,
    UpdatedAt: created,
    Spec: {
      Name: entry.name,
      Labels: settings.labels ?? {},
      DriverConfiguration: isIngress ? {} : driver,
      Internal: settings.isInternal,
      Attachable: settings.isAttachable,
      Ingress: isIngress ? true : undefined,
      IPAMOptions: { Driver: isIngress ? {} : { Name: "default" } },
      Scope: "swarm",
    },
    DriverState: driver,
    IPAMOptions: { Driver: { Name: "default" }, Configs: poolsOf(state, settings) },
  };
}
