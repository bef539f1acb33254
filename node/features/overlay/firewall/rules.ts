import { blockOf, blockText, ipv4Text } from "../../../../lib/net/ip-range.ts";
import {
  gatewayAddress,
  nodeAddress,
  relayAddress,
  serviceBlock,
} from "../../../../state/overlay/addresses.ts";
import { kernelNames, NAME_SERVER_PORT, PROBE_PORT, PROVIDER_PORT, type Site } from "../site.ts";
import { CLUSTER_MASK, clusterMark, vxlanPort } from "./marks.ts";

/*
 * The rules of nftables. They never change, and are as many for one service as for 5,000. All that
 * changes is in the elements of their sets (elements.ts). See decision 0042.
 */

/** A node shares out the connections to a service over at most this many tasks. */
export const MAX_TARGETS = 1024;
const DRAWS = 4;
const LOOKUPS_PER_SECOND = 5_000;
/** A connection that a service's address or port once led to a task which is passive now. */
const TO_PASSIVE = "ip daddr @passive ct state established ct direction original ct status dnat";
/** A task's answer to a handshake that `StaleFlows` may be about to delete. */
const WITHHELD = "tcp flags & (syn | ack) == syn | ack ip saddr @withheld ct status dnat";

/** The family of the table that has each set or map, and its type. */
export const SETS = {
  /** The tasks of each service address, numbered from 0. */
  targets: ["inet", "map", "ipv4_addr . mark : ipv4_addr"],
  port_targets: ["inet", "map", "inet_proto . inet_service . mark : ipv4_addr . inet_service"],
  ports: ["inet", "set", "inet_proto . inet_service"],
  /** Tasks with the same networks form a group. */
  groups: ["inet", "map", "ipv4_addr : mark"],
  /** The groups that each task of this node may call. */
  allowed: ["inet", "set", "ipv4_addr . mark"],
  /** The tasks of this node that may leave the overlay. */
  outbound: ["inet", "set", "ipv4_addr"],
  /** The tasks of this node that may call only the services and tasks of their networks. */
  isolated: ["inet", "set", "ipv4_addr"],
  /** The address of each task of this node, twice. */
  hairpins: ["inet", "set", "ipv4_addr . ipv4_addr"],
  /** The ports of this node's tasks to which the engine's proxy, as root, passes IPv6 clients. */
  ipv6_ports: ["inet", "set", "ipv4_addr . inet_proto . inet_service"],
  /** By the first address of a node's subnet. */
  peer_marks: ["inet", "map", "ipv4_addr : mark"],
  /** The first address of each subnet whose machine is dead. */
  dead: ["inet", "set", "ipv4_addr"],
  /** The passive tasks of the services that have an active one. */
  passive: ["inet", "set", "ipv4_addr"],
  /** Each address of another machine, with the first address of its subnet. */
  machines: ["inet", "set", "ipv4_addr . ipv4_addr"],
  /** The mark of each other node that is a worker, alone and with the start of its subnet. */
  workers: ["inet", "set", "mark"],
  worker_subnets: ["inet", "set", "mark . ipv4_addr"],
  /** The tasks of this node that each of these workers may call. */
  admitted: ["inet", "set", "mark . ipv4_addr"],
  /** The interfaces whose container is known, and the addresses of these containers. */
  links: ["bridge", "set", "ifname"],
  link_addresses: ["bridge", "set", "ifname . ipv4_addr"],
  link_macs: ["bridge", "set", "ifname . ether_addr"],
  taken: ["bridge", "set", "ipv4_addr"],
} as const;

export type SetName = keyof typeof SETS;

/** Returns the commands that delete the tables of a node, whether or not they exist. */
export function deleteTables(tag: string): string {
  const { table } = kernelNames(tag);
  return ["inet", "bridge"]
    .map((family) => `add table ${family} ${table}\ndelete table ${family} ${table}\n`)
    .join("");
}

/** Returns the commands that replace the tables of a node by new ones with empty sets. */
export function createTables(site: Site): string {
  return `${deleteTables(site.tag)}${tables(site)}\n`;
}

/**
 * Like `createTables`, but keeps the chains and sets themselves, because a packet that passes while
 * they are replaced may be refused. This also takes over the tables of another version. The
 * commands fail if one of its sets or chains has another type.
 */
export function renewTables(site: Site): string {
  const { table } = kernelNames(site.tag);
  return [
    ...["inet", "bridge"].flatMap((family) => [
      `table ${family} ${table} { ${sets(family)}\n}`,
      `flush table ${family} ${table}`,
    ]),
    ...Object.entries(SETS).map(
      ([name, [family, kind]]) => `flush ${kind} ${family} ${table} ${name}`,
    ),
    tables(site),
  ].join("\n");
}

function tables(site: Site): string {
  const words = wordsOf(site);
  const chains = [guard, translation, detours, workers, forwarding, ownTraffic].map((part) =>
    part(words),
  );
  return `
    table inet ${words.table} { ${sets("inet")} ${chains.join("")} }
    table bridge ${words.table} { ${sets("bridge")} ${links(words)} }
    add element inet ${words.table} groups { ${ipv4Text(blockOf(site.range).first)} : 0 }
  `;
}

type Words = ReturnType<typeof wordsOf>;

function wordsOf({ tag, range, subnet, publish }: Site) {
  const { bridge, tunnel, ingress, table } = kernelNames(tag);
  const own = nodeAddress(subnet);
  // The agent alone serves a node that publishes on an IPv6 address.
  const only = publish === null ? "" : `ip daddr ${publish.includes(":") ? own : publish}`;
  return {
    table,
    range,
    subnet,
    own,
    bridge: `"${bridge}"`,
    tunnel: `"${tunnel}"`,
    ingress: `"${ingress}"`,
    inside: `{ "${bridge}", "${tunnel}", "${ingress}", "lo" }`,
    gateway: gatewayAddress(subnet),
    relay: relayAddress(subnet),
    services: blockText(serviceBlock(range)),
    mask: ipv4Text(2 ** 32 - blockOf(subnet).size),
    rangeMask: ipv4Text(2 ** 32 - blockOf(range).size),
    mark: clusterMark(range),
    vxlan: vxlanPort(range),
    published: `meta l4proto . th dport @ports ip daddr != { 127.0.0.0/8, ${own} } ${only} fib daddr type local`,
  };
}

/** Drops forged packets before the connection table sees them. Lookups bypass that table. */
function guard({ range, subnet, own, bridge, tunnel, inside, mask, vxlan }: Words): string {
  const lookup = `iifname ${bridge} ip daddr ${own}`;
  const limit = `limit rate over ${LOOKUPS_PER_SECOND}/second burst ${LOOKUPS_PER_SECOND / 10} packets`;
  return `
    set askers { type ipv4_addr; size 1024; flags dynamic, timeout; timeout 10s; }
    chain guard {
      type filter hook prerouting priority -310
      ip saddr ${range} iifname != ${inside} drop
      ip daddr ${range} iifname != ${inside} drop
      iifname ${bridge} meta nfproto ipv6 drop
      iifname ${bridge} ip saddr != ${subnet} drop
      ${lookup} udp dport { 53, ${NAME_SERVER_PORT} } update @askers { ip saddr ${limit} } drop
      ${lookup} udp dport 53 notrack udp dport set ${NAME_SERVER_PORT}
      iifname ${tunnel} ip daddr ${own} udp dport ${vxlan} notrack meta mark set ip saddr & ${mask} map @peer_marks
    }
    chain untracked {
      type filter hook output priority -310
      oifname ${bridge} ip saddr ${own} udp sport ${NAME_SERVER_PORT} notrack udp sport set 53
      oifname ${tunnel} ip saddr ${own} udp dport ${vxlan} notrack
    }
  `;
}

/**
 * Picks one of a service's tasks without knowing their number: it draws from ever smaller ranges
 * until a number has a task. The shares of the tasks differ by less than 2 %. The number
 * passes through the mark, because older versions of nftables cannot put it into a key directly.
 */
function draws(statement: string): string {
  const rules: string[] = [];
  for (let size = MAX_TARGETS; size >= 1; size /= 2) {
    const rule = `ct mark set numgen random mod ${size} ${statement}`;
    rules.push(...Array.from({ length: size === 1 ? 1 : DRAWS }, () => rule));
  }
  return rules.join("\n");
}

/** These chains come before those of Docker, and the first translation of a connection wins. */
function translation(words: Words): string {
  const { range, subnet, own, gateway, bridge, tunnel, inside, services, published } = words;
  const toPort = "dnat ip to meta l4proto . th dport . ct mark map @port_targets";
  return `
    chain to_target { ${draws("dnat ip to ip daddr . ct mark map @targets")}; }
    chain to_port { ${draws(`meta l4proto { tcp, udp } ${toPort}`)}; }
    chain destinations {
      ip daddr ${services} jump to_target
      ${published} jump to_port
    }
    chain arriving {
      type nat hook prerouting priority -105
      iifname ${bridge} ip daddr ${own} tcp dport 53 dnat ip to ${own}:${NAME_SERVER_PORT}
      jump destinations
    }
    chain sent { type nat hook output priority -105; jump destinations; }
    chain sources {
      type nat hook postrouting priority 95
      ip saddr ${words.relay} snat ip to ${words.relay}
      ip saddr ${gateway} meta skuid 0 ip daddr . meta l4proto . th dport @ipv6_ports snat ip to ${words.relay}
      ip saddr . ip daddr @hairpins snat ip to ${gateway}
      oifname ${tunnel} ip saddr != ${range} snat ip to ${own}
      oifname ${tunnel} snat ip to ip saddr
      ip saddr ${subnet} oifname != ${inside} masquerade
    }
  `;
}

/**
 * The tunnel accepts only the cluster's addresses. So a client's packets go to another node in
 * VXLAN, and the answers return the same way. A client on the task's own machine is the exception:
 * that machine would deliver the answers directly.
 */
function detours({ range, ingress, mask, mark, relay }: Words): string {
  const isNew = `ct state new ct status dnat ip daddr ${range}`;
  const isOutside = `ip saddr != ${range} ip saddr . ip daddr & ${mask} != @machines`;
  return `
    chain detours {
      ${isNew} ct mark set 0 ${isOutside} ct mark set ip daddr & ${mask} map @peer_marks
      ct state new ip saddr ${relay} ip daddr ${range} ct mark set ip daddr & ${mask} map @peer_marks
      ct mark & ${CLUSTER_MASK} == ${mark} meta mark set ct mark
    }
    chain detour_arriving {
      type filter hook prerouting priority -90
      iifname ${ingress} ct direction original ct mark set meta mark
      iifname ${ingress} meta mark set 0 accept
      jump detours
    }
    chain detour_sent {
      type route hook output priority -90
      ct state new, established ip daddr ${range} jump detours
    }
  `;
}

/**
 * A worker may be hostile, so the callee's node checks its connections too. WireGuard proves the
 * subnet of a packet, but not the addresses inside VXLAN, where only the mark names the sender.
 */
function workers({ range, own, bridge, tunnel, ingress, mask }: Words): string {
  const isNew = `iifname ${tunnel} ct state new, invalid, untracked`;
  const isDetour = `iifname ${ingress} meta mark @workers`;
  return `
    chain from_peer {
      meta mark set ip saddr & ${mask} map @peer_marks
      meta mark @workers meta mark . ip daddr != @admitted drop
      meta mark set 0
    }
    chain worker_sources {
      type filter hook prerouting priority -305
      ${isDetour} meta nfproto != ipv4 drop
      ${isDetour} ip saddr ${range} meta mark . ip saddr & ${mask} != @worker_subnets drop
    }
    chain worker_detours {
      type filter hook prerouting priority -95
      ${isDetour} ip saddr ${range} ct direction reply accept
      ${isDetour} meta mark . ip daddr != @admitted drop
    }
    chain worker_calls {
      type filter hook forward priority -6
      ${isNew} oifname ${bridge} jump from_peer
    }
    chain worker_visits {
      type filter hook input priority -6
      ${isNew} ip daddr != ${own} jump from_peer
    }
  `;
}

/**
 * The caller's node decides who may connect, so what comes through the tunnel is accepted here.
 *
 * The kernel does not translate a reset that it sends to a container, so `break_off` first restores
 * the address that the caller knows. A lookup can miss an element that is being replaced, so
 * `groups` is asked twice. While the table is deleted, `groups` seems empty. That must reset
 * nothing, so the map always has the first address of the range.
 */
function forwarding(words: Words): string {
  const { range, bridge, tunnel, ingress, inside, services, mask, rangeMask } = words;
  const between = `{ ${tunnel}, ${ingress} }`;
  const fitSegments = "tcp flags & (syn | rst) == syn tcp option maxseg size set rt mtu";
  return `
    set withheld { type ipv4_addr; flags timeout; }
    chain refuse { meta l4proto tcp reject with tcp reset; reject; }
    chain break_off {
      tcp flags & rst == rst oifname ${inside} accept
      ct direction original meta l4proto tcp ip daddr set ct original ip daddr tcp dport set ct original proto-dst
      goto refuse
    }
    chain to_overlay {
      ip daddr ${services} goto refuse
      ip daddr & ${mask} @dead ct state established iifname != ${between} goto break_off
      ${TO_PASSIVE} iifname != ${between} goto break_off
      oifname != ${inside} drop
      iifname ${between} accept
      ct direction reply accept
      ct state related accept
      ct state established ip daddr @groups accept
      ct state established ip daddr @groups accept
      ct state established ip daddr & ${rangeMask} @groups goto break_off
      ct state != new drop
      ip saddr @isolated ct status dnat ct original ip daddr != ${services} goto refuse
      ct status dnat ct original ip daddr != ${services} accept
      iifname ${bridge} meta mark set ip daddr map @groups ip saddr . meta mark @allowed meta mark set 0 accept
      drop
    }
    chain from_overlay {
      ct state established, related accept
      ct state new iifname ${bridge} oifname != ${bridge} ip saddr @outbound accept
      ip saddr @isolated goto refuse
      drop
    }
    chain forwarded {
      type filter hook forward priority -5
      ${WITHHELD} drop
      oifname ${between} ${fitSegments}
      iifname ${bridge} oifname != ${inside} ${fitSegments}
      oifname ${bridge} iifname != ${bridge} ${fitSegments}
      ip daddr ${range} goto to_overlay
      iifname ${inside} goto from_overlay
    }
  `;
}

function ownTraffic(words: Words): string {
  const { range, own, bridge, tunnel, ingress, inside, services, published, vxlan, mask } = words;
  const open = `{ ${NAME_SERVER_PORT}, ${PROVIDER_PORT} }`;
  return `
    chain received {
      type filter hook input priority -5
      ${WITHHELD} drop
      udp dport ${vxlan} iifname != ${tunnel} drop
      ip daddr ${own} udp dport ${PROBE_PORT} iifname != ${tunnel} drop
      ct state established, related accept
      ip daddr ${own} tcp dport ${PROBE_PORT} goto refuse
      ip saddr @isolated ip daddr != ${own} goto refuse
      iifname ${bridge} ip daddr ${own} meta l4proto { tcp, udp } th dport != ${open} goto refuse
      iifname ${tunnel} ip daddr ${own} meta l4proto { tcp, udp } th dport != { ${PROBE_PORT}, ${vxlan} } goto refuse
      iifname ${ingress} drop
      ${published} goto refuse
    }
    chain own_calls {
      type filter hook output priority -5
      ip daddr ${services} goto refuse
      ip daddr & ${mask} @dead ct state established tcp flags & rst == 0 goto refuse
      ${TO_PASSIVE} tcp flags & rst == 0 goto refuse
      ip daddr ${range} icmp type redirect drop
    }
    chain no_cleartext {
      type filter hook postrouting priority 90
      ip daddr ${range} oifname != ${inside} drop
    }
  `;
}

/**
 * A container may use only its own addresses. An unknown one may not use those of others. None may
 * tag a frame with VLAN 0, because the other rules overlook such a frame and Linux accepts it.
 */
function links({ gateway, own }: Words): string {
  return `
    chain known {
      ether type != { ip, arp } drop
      iifname . ether saddr != @link_macs drop
      iifname . ip saddr @link_addresses accept
      iifname . arp saddr ip @link_addresses accept
      drop
    }
    chain guard {
      type filter hook prerouting priority -310
      iifname @links goto known
      iifname "veth*" ether type { 0x8100, 0x88a8 } @ll,112,16 & 0xfff == 0 drop
      ip saddr @taken drop
      arp saddr ip @taken drop
      arp saddr ip { ${gateway}, ${own} } drop
    }
  `;
}

function sets(wanted: string): string {
  return Object.entries(SETS)
    .filter(([, [family]]) => family === wanted)
    .map(([name, [, kind, type]]) => `${kind} ${name} { type ${type}; }`)
    .join("\n");
}
