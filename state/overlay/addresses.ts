import { type Block, blockOf, blockText, ipv4Text } from "../../lib/net/ip-range.ts";

/*
 * How the range of a cluster is divided. The first 32nd has the service addresses. The rest is cut
 * into one subnet for each node. A range of the usual size, /11, has room for 65,534 services and
 * for 3,968 nodes with 508 containers each.
 */

const SUBNET_SIZE = 512;
const SERVICE_SHARE = 32;
export const USUAL_RANGE = "10.192.0.0/11";
export const TASKS_PER_SUBNET: number = SUBNET_SIZE - 4;

/** The block of the service addresses. Its first and last address are not used. */
export function serviceBlock(range: string): Block {
  const { first, size } = blockOf(range);
  return { first, size: Math.max(SUBNET_SIZE, size / SERVICE_SHARE) };
}

/** How many nodes fit into a range. */
export function subnetCount(range: string): number {
  return (blockOf(range).size - serviceBlock(range).size) / SUBNET_SIZE;
}

/** The subnet with a number from 0 to `subnetCount` - 1. */
export function subnetAt(range: string, number: number): string {
  const { first, size } = serviceBlock(range);
  return blockText({ first: first + size + number * SUBNET_SIZE, size: SUBNET_SIZE });
}

/** The inverse of `subnetAt`. It also takes an address in the subnet. */
export function subnetNumber(range: string, subnet: string): number {
  const { first, size } = serviceBlock(range);
  return Math.floor((blockOf(subnet).first - first - size) / SUBNET_SIZE);
}

/** The address of a node's bridge. It exists only while the engine has the bridge. */
export function gatewayAddress(subnet: string): string {
  return ipv4Text(blockOf(subnet).first + 1);
}

/** The address of a node's tunnel. The node's containers also send their lookups to it. */
export function nodeAddress(subnet: string): string {
  return ipv4Text(blockOf(subnet).first + 2);
}

/**
 * The address from which a node passes on the clients whose own address it cannot keep. Programs
 * trust their own subnet and the private ranges, so it is in the reserved range 240.0.0.0/4.
 */
export function relayAddress(subnet: string): string {
  return nodeAddress(relayRange(subnet));
}

/** The subnet that has the relay addresses of all nodes in a range. */
export function relayRange(range: string): string {
  return range.replace(/^\d+/, "240");
}

/** The addresses that the tasks of a node can have. */
export function taskBlock(subnet: string): Block {
  return { first: blockOf(subnet).first + 3, size: TASKS_PER_SUBNET };
}
