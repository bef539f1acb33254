import { isPrivateAddress, parseTcp } from "../../lib/net/tcp-address.ts";
import { DEFAULT_DATACENTER, type NodeFacts, type NodeRecord } from "./node-record.ts";

/* The rules for a machine that has lost its data folder and joins as a new node (decision 0066). */

/**
 * Returns the member that ran on the machine of a joining node, or undefined. It has the name that
 * the joining node asks for, and one of its addresses with the same port. It may not be down yet.
 * `guessed`: the addresses that belong to a router in front of the joining node.
 */
export function findPredecessor(
  nodes: ReadonlyMap<unknown, NodeRecord>,
  { name, addresses }: NodeFacts,
  guessed: readonly string[] = [],
): NodeRecord | undefined {
  const members = [...nodes.values()];
  const own = addresses.filter((address) => !guessed.includes(address));
  // Many machines may have the same address, for example on the bridge of a hypervisor.
  const ownersAmong = (rivals: readonly NodeRecord[]): NodeRecord[] =>
    members
      .filter((node) => node.name === name || node.declaredName === name)
      .filter((node) =>
        commonAddresses(node, own, guessed).some(
          (address) => !rivals.some((other) => other !== node && has(other, address)),
        ),
      );
  // An address that no other member has says more than one that is shared with a down member.
  const sure = ownersAmong(members);
  const found =
    sure.length > 0 ? sure : ownersAmong(members.filter(({ liveness }) => liveness === "ready"));
  return found.find((node) => node.name === name) ?? found.at(-1);
}

/**
 * The addresses that speak for the node and a joining one being on the same machine. A router's
 * address never identifies a machine alone, but it can rule one out.
 */
function commonAddresses(
  node: NodeRecord,
  own: readonly string[],
  guessed: readonly string[],
): readonly string[] {
  const common = own.filter((address) => node.addresses.includes(address));
  if (common.length === 0) return [];
  if (common.every(isPrivateAddress) && isInOtherNetwork(node, own, guessed)) return [];
  // All machines behind one router have the same guess. Only private addresses tell them apart.
  const isSameInside = own.filter(isPrivateAddress).every((address) => common.includes(address));
  return isSameInside ? [...common, ...guessed.filter((address) => has(node, address))] : common;
}

/** Whether a joining node is seen from outside at an address at which the node was not. */
function isInOtherNetwork(
  node: NodeRecord,
  own: readonly string[],
  guessed: readonly string[],
): boolean {
  const [before, now] = [outerHosts(node.addresses, node.guessed), outerHosts(own, guessed)];
  if (now.length === 0 || now.some((host) => before.includes(host))) return false;
  const hasJoinedWithoutNat = node.guessed?.length === 0;
  return before.length > 0 || (hasJoinedWithoutNat && guessed.length > 0);
}

/** Public IPv6 addresses are left out, because a reinstalled machine often makes up new ones. */
function outerHosts(addresses: readonly string[], guessed: readonly string[] = []): string[] {
  const outer = addresses.filter(
    (address) => address.startsWith("/ip4/") && !isPrivateAddress(address),
  );
  return [...outer, ...guessed].flatMap((address) => parseTcp(address)?.host ?? []);
}

function has({ addresses, guessed = [] }: NodeRecord, address: string): boolean {
  return addresses.includes(address) || guessed.includes(address);
}

/**
 * Returns the predecessor's record as if a user had set the labels and the datacenter that the new
 * `facts` lack. They then outlast the new node's later facts.
 */
export function inheritance(predecessor: NodeRecord, facts: NodeFacts): NodeRecord {
  const { labels, datacenter, overridden } = predecessor;
  const missing = Object.keys(labels).filter((key) => !Object.hasOwn(facts.labels, key));
  const labelKeys = [...new Set([...(overridden?.labelKeys ?? []), ...missing])];
  const hasDatacenter =
    overridden?.hasDatacenter === true ||
    (facts.datacenter === DEFAULT_DATACENTER && datacenter !== DEFAULT_DATACENTER);
  if (labelKeys.length === 0 && !hasDatacenter) return predecessor;
  return { ...predecessor, overridden: { labelKeys, hasDatacenter } };
}
