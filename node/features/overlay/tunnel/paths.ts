import { isIP } from "node:net";
import { isInRange } from "../../../../lib/net/ip-range.ts";
import { isLoopbackHost } from "../../../../lib/net/loopback.ts";
import { parseTcp, type TcpAddress } from "../../../../lib/net/tcp-address.ts";
import type { NodeId } from "../../../../state/ids.ts";
import { subnetNumber } from "../../../../state/overlay/addresses.ts";
import type { PeerRow } from "../../../../state/overlay/rows.ts";

/* On which way the packets for another node travel. No I/O. */

const MAX_LISTENERS = 16;

/** The IP addresses and host names in libp2p addresses. */
export function hostsOf(addresses: readonly string[]): readonly string[] {
  return [...new Set(listenersOf(addresses).map(({ host }) => host))];
}

/** Where a node accepts TCP connections, according to its libp2p addresses. */
export function listenersOf(addresses: readonly string[]): readonly TcpAddress[] {
  return addresses.flatMap((address) => parseTcp(address) ?? []).slice(0, MAX_LISTENERS);
}

/**
 * Where the tunnel of a node may answer that listens on the UDP port `own`. A router that forwards
 * another TCP port to the node probably does the same for UDP.
 */
export function endpointsOf(listeners: readonly TcpAddress[], own: number): readonly string[] {
  const all = listeners.flatMap(({ host, port }) => [
    endpointOf(host, port),
    endpointOf(host, own),
  ]);
  return [...new Set(all)];
}

/** Whether `host` is an IP address that can lead to another machine outside the tunnel. */
export function isUsable(host: string, range: string, local: ReadonlySet<string>): boolean {
  if (isIP(host) === 0 || isLoopbackHost(host) || /^(?:0\.|::|fe80:)/i.test(host)) return false;
  return !local.has(host) && !isInRange(host, range);
}

export function endpointOf(host: string, port: number): string {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}

export function hostOf(endpoint: string): string {
  return endpoint.replaceAll(/^\[|\]?:\d+$/g, "");
}

/**
 * The other nodes. WireGuard knows a peer by its key, so a key counts once: for a ready node. A
 * worker cannot take the key of a full member.
 */
export function otherPeers(own: NodeId, rows: readonly PeerRow[]): readonly PeerRow[] {
  const rank = (row: PeerRow): number =>
    row.node === own ? 4 : Number(!row.isDown) + (row.workerTopics === undefined ? 2 : 0);
  const sorted = rows.toSorted((a, b) => rank(a) - rank(b));
  const byKey = new Map(sorted.map((row) => [row.publicKey, row]));
  return [...byKey.values()].filter(({ node }) => node !== own);
}

/**
 * Chooses a relay for each node to which `own` has no direct path. Both ends must choose the same
 * one, because WireGuard accepts a subnet from only one peer. So only the rows count. The lowest
 * subnet wins, because it usually belongs to the oldest node. A new node has not tested its paths.
 * A relay can read and forge the packets, so it is never a worker.
 */
export function chooseRelays(
  own: NodeId,
  rows: readonly PeerRow[],
  range: string,
): ReadonlyMap<NodeId, NodeId> {
  const lists = new Map(rows.map(({ node, unreachable }) => [node, new Set(unreachable)]));
  const isCut = (a: NodeId, b: NodeId): boolean =>
    lists.get(a)?.has(b) === true || lists.get(b)?.has(a) === true;
  const others = rows.filter(({ node }) => node !== own);
  // A node that is down comes last. It still passes packets on if only orch has ended.
  const candidates = others
    .filter(({ node, workerTopics }) => workerTopics === undefined && !isCut(own, node))
    .map(({ node, isDown, subnet }) => ({ node, isDown, number: subnetNumber(range, subnet) }))
    .toSorted((a, b) => Number(a.isDown) - Number(b.isDown) || a.number - b.number);
  const relays = new Map<NodeId, NodeId>();
  for (const { node } of others.filter((row) => isCut(own, row.node))) {
    const relay = candidates.find((candidate) => !isCut(candidate.node, node));
    if (relay !== undefined) relays.set(node, relay.node);
  }
  return relays;
}
