import type { NetworkSpec } from "../../state/spec.ts";
import { type Section, section } from "./values.ts";

/** Writes a network for the top of the file. */
export function topNetwork(network: NetworkSpec): Section {
  const { ipam } = network;
  const config = ipam?.pools?.map(({ subnet, ipRange, gateway, reserved }) =>
    section({ subnet, ip_range: ipRange, gateway, aux_addresses: reserved }),
  );
  return section({
    name: network.engineName,
    external: network.isExternal,
    internal: network.isInternal,
    attachable: network.isAttachable,
    driver: network.driver,
    driver_opts: network.driverOptions,
    labels: network.labels,
    enable_ipv4: network.hasIpv4,
    enable_ipv6: network.hasIpv6,
    ipam: section({ driver: ipam?.driver, options: ipam?.options, config }),
  });
}

/**
 * Writes the `networks` of a service. If they are not sorted by name, adds priorities to keep their
 * order.
 */
export function networkEntries(networks: readonly NetworkSpec[]): ReadonlyMap<string, Section> {
  const isSorted = networks.every(({ name }, i) => (networks[i - 1]?.name ?? "") < name);
  return new Map(
    networks.map((network, i) => [
      network.name,
      section({
        aliases: network.aliases,
        ipv4_address: network.ipv4Address,
        ipv6_address: network.ipv6Address,
        link_local_ips: network.linkLocalAddresses,
        mac_address: network.macAddress,
        priority: isSorted ? null : networks.length - i,
        gw_priority: network.gatewayPriority,
        driver_opts: network.endpointOptions,
      }),
    ]),
  );
}
