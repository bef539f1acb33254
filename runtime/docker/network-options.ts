import type { ContainerCreateOptions, EndpointSettings, NetworkCreateOptions } from "dockerode";
import { type Fault, fault } from "../../lib/errors.ts";
import type { NetworkSpec } from "../../state/spec.ts";
import type { Attachment, ContainerSpec } from "../engine.ts";

/** Translates networks into the fields of the Engine API. */

const BRIDGE_OPTION = "com.docker.network.bridge.name";

/**
 * A container's connection to a network: the network's name on the engine, and the endpoint
 * settings.
 */
export interface Endpoint {
  readonly network: string;
  readonly settings: EndpointSettings;
}

/** Fields that the types of dockerode do not have yet. */
interface NewEndpointFields {
  readonly GwPriority?: number;
}

/** Returns the options that create a network. `own`: what orch adds to the settings of the file. */
export function networkOptions(
  network: NetworkSpec,
  name: string,
  own: { readonly labels: Readonly<Record<string, string>>; readonly bridge: string },
): NetworkCreateOptions {
  const { driver, driverOptions, hasIpv4, hasIpv6, ipam, labels } = network;
  const options = {
    Name: name,
    CheckDuplicate: true,
    Driver: driver ?? "bridge",
    Internal: network.isInternal === true,
    Attachable: network.isAttachable === true,
    Options: { ...(driver === undefined ? { [BRIDGE_OPTION]: own.bridge } : {}), ...driverOptions },
    Labels: { ...labels, ...own.labels },
    ...(hasIpv4 === undefined ? {} : { EnableIPv4: hasIpv4 }),
    ...(hasIpv6 === undefined ? {} : { EnableIPv6: hasIpv6 }),
  };
  if (ipam === undefined) return options;
  const Config = (ipam.pools ?? []).map((pool) => ({
    ...(pool.subnet === undefined ? {} : { Subnet: pool.subnet }),
    ...(pool.ipRange === undefined ? {} : { IPRange: pool.ipRange }),
    ...(pool.gateway === undefined ? {} : { Gateway: pool.gateway }),
    ...(pool.reserved === undefined ? {} : { AuxiliaryAddresses: pool.reserved }),
  }));
  return {
    ...options,
    IPAM: { Driver: ipam.driver ?? "default", Options: { ...ipam.options }, Config },
  };
}

/** Returns a container's endpoint settings for a network, including all its aliases there. */
export function endpointSettings(spec: ContainerSpec, network: NetworkSpec): EndpointSettings {
  const { job, service, options } = spec;
  const { containerName, externalLinks } = options;
  // Docker Compose gives its containers this name, and some files use it.
  const replica = `${job}-${service}-${spec.slot.split(".").at(-1)}`;
  const names = [service, `${job}_${service}`, replica, ...(network.aliases ?? [])];
  const { ipv4Address, ipv6Address, linkLocalAddresses, macAddress } = network;
  const { gatewayPriority, endpointOptions } = network;
  const settings: EndpointSettings & NewEndpointFields = {
    Aliases: [...new Set(containerName === undefined ? names : [...names, containerName])],
    ...(externalLinks === undefined ? {} : { Links: [...externalLinks] }),
    ...(macAddress === undefined ? {} : { MacAddress: macAddress }),
    ...(endpointOptions === undefined ? {} : { DriverOpts: endpointOptions }),
    ...(gatewayPriority === undefined ? {} : { GwPriority: gatewayPriority }),
  };
  if (ipv4Address === undefined && ipv6Address === undefined && linkLocalAddresses === undefined)
    return settings;
  return {
    ...settings,
    IPAMConfig: {
      ...(ipv4Address === undefined ? {} : { IPv4Address: ipv4Address }),
      ...(ipv6Address === undefined ? {} : { IPv6Address: ipv6Address }),
      ...(linkLocalAddresses === undefined ? {} : { LinkLocalIPs: [...linkLocalAddresses] }),
    },
  };
}

/** Returns a container's endpoint settings for the bridge of the overlay. */
export function overlayEndpoint(address: string, macAddress?: string): EndpointSettings {
  // Since version 28, Docker would choose a new MAC address at each start.
  const bytes = address.split(".").map((part) => Number(part).toString(16).padStart(2, "0"));
  const MacAddress = macAddress ?? `02:42:${bytes.join(":")}`;
  return { IPAMConfig: { IPv4Address: address }, MacAddress };
}

/**
 * Makes a container use the name server of the overlay. It bypasses the engine's own resolver,
 * which since Docker 25 answers with the `hostname` of any container on the bridge, even one of
 * another job. Only a container with `hasEngineNetworks` needs that resolver.
 */
export function withNameServer(
  options: ContainerCreateOptions,
  { nameServer, resolvConf }: Attachment,
  hasEngineNetworks: boolean,
): ContainerCreateOptions {
  const { Mounts = [], Binds = [], ReadonlyRootfs = false } = options.HostConfig ?? {};
  const Target = "/etc/resolv.conf";
  const hasOwn =
    Mounts.some((mount) => mount.Target === Target) ||
    Binds.some((bind) => bind.split(":")[1] === Target);
  const file = { Type: "bind", Source: resolvConf, Target, ReadOnly: ReadonlyRootfs } as const;
  const all = hasOwn || hasEngineNetworks ? Mounts : [...Mounts, file];
  return { ...options, HostConfig: { ...options.HostConfig, Dns: [nameServer], Mounts: all } };
}

/**
 * Without a label, Traefik picks any of a container's networks, but one outside the cluster cannot
 * reach the overlay. `networks`: those that the container joins besides the overlay.
 */
export function withProxyNetwork(
  options: ContainerCreateOptions,
  networks: readonly NetworkSpec[],
): ContainerCreateOptions {
  const keys = Object.keys(options.Labels ?? {}).filter((key) => /^traefik\./iu.test(key));
  const name = networks.length === 1 ? networks[0]?.engineName : undefined;
  const isChosen = keys.some((key) => /^traefik\.(?:docker|swarm)\.network$/iu.test(key));
  if (name === undefined || keys.length === 0 || isChosen) return options;
  return { ...options, Labels: { ...options.Labels, "traefik.docker.network": name } };
}

/** Adds endpoints to the options with which a container is created. */
export function withEndpoints(
  options: ContainerCreateOptions,
  endpoints: readonly Endpoint[],
): ContainerCreateOptions {
  const [first] = endpoints;
  // Since API 1.44 the MAC address belongs to the endpoint. Older engines read the container's.
  const mac = options.MacAddress === undefined ? {} : { MacAddress: options.MacAddress };
  if (first === undefined) {
    const { NetworkMode = "default" } = options.HostConfig ?? {};
    if (!("MacAddress" in mac) || !["bridge", "default"].includes(NetworkMode)) return options;
    return { ...options, NetworkingConfig: { EndpointsConfig: { [NetworkMode]: mac } } };
  }
  const all = endpoints.map(
    ({ network, settings }, i) => [network, i === 0 ? { ...mac, ...settings } : settings] as const,
  );
  return {
    ...options,
    HostConfig: { ...options.HostConfig, NetworkMode: first.network, Links: undefined },
    NetworkingConfig: { EndpointsConfig: Object.fromEntries(all) },
  };
}

export function externalMissing(name: string, { slot, task }: ContainerSpec): Fault {
  const message = `${slot} needs the network "${name}", which does not exist on this node`;
  const hint = `Create it with \`docker network create ${name}\`, or remove \`external\` from the file.`;
  return fault("engine-refused", message, hint, { task });
}

export function networkRefused(name: string, text: string, spec: ContainerSpec): Fault {
  const { slot, task } = spec;
  const isFull = /address pools? .*(?:subnetted|exhaust)|non-overlapping/iu.test(text);
  const message = isFull
    ? `The engine of this node has no addresses left for the network ${name} of ${slot}`
    : `The engine cannot create the network ${name} of ${slot}: ${text}`;
  const hint = isFull
    ? "Remove unused networks with `docker network prune`, or add smaller `default-address-pools` to the engine's settings."
    : (lostChainsHint(text) ??
      "Correct the network at the top of the file, then run the job again.");
  return fault("engine-refused", message, hint, { task });
}

/** Returns the hint for an engine's error that comes from missing firewall chains, or else null. */
export function lostChainsHint(text: string): string | null {
  return /Unable to enable .*rule|No chain\/target\/match|Chain 'DOCKER.*does not exist/iu.test(
    text,
  )
    ? "Another program has probably removed the engine's firewall chains. Restart the engine on that node, such as with `systemctl restart docker`."
    : null;
}
