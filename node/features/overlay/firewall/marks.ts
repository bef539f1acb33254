import { blockOf } from "../../../../lib/net/ip-range.ts";
import { subnetNumber } from "../../../../state/overlay/addresses.ts";

/*
 * The numbers that a cluster takes on each machine. They follow from its range, so all its nodes
 * agree on them, and a second cluster on the machine has others.
 */

/** Tailscale, wg-quick and kube-proxy do not use these bits of a packet's mark. */
export const CLUSTER_MASK = "0xff000000";

function clusterNumber(range: string): number {
  return ((blockOf(range).first >>> 12) % 251) + 1;
}

export function clusterMark(range: string): number {
  return clusterNumber(range) * 2 ** 24;
}

/** The mark of packets that go to a node in VXLAN. It also names the routing table for them. */
export function peerMark(range: string, subnet: string): number {
  return clusterMark(range) + subnetNumber(range, subnet);
}

/** The UDP port of VXLAN inside the tunnel. It is above the kernel's ephemeral ports. */
export function vxlanPort(range: string): number {
  return 61_000 + clusterNumber(range);
}

/** The first of three preferences for the cluster's routing rules. */
export function rulePreference(range: string): number {
  return 4_000 + 3 * clusterNumber(range);
}
