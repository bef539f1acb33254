import { DEFAULT_DATACENTER, type NodeFacts, type NodeRecord } from "./node-record.ts";

/* The rules for a machine that has lost its data folder and joins as a new node (decision 0066). */

/**
 * Returns the member that ran on the machine of a joining node, or undefined. It has the name that
 * the joining node asks for, and one of its addresses with the same port. It may not be down yet.
 */
export function findPredecessor(
  nodes: ReadonlyMap<unknown, NodeRecord>,
  { name, addresses }: NodeFacts,
): NodeRecord | undefined {
  const members = [...nodes.values()];
  // Many machines may have the same address, for example on the bridge of a hypervisor.
  const ownersAmong = (rivals: readonly NodeRecord[]): NodeRecord[] =>
    members
      .filter((node) => node.name === name || node.declaredName === name)
      .filter((node) =>
        addresses.some(
          (address) =>
            node.addresses.includes(address) &&
            !rivals.some((other) => other !== node && other.addresses.includes(address)),
        ),
      );
  // An address that no other member has says more than one that is shared with a down member.
  const sure = ownersAmong(members);
  const found =
    sure.length > 0 ? sure : ownersAmong(members.filter(({ liveness }) => liveness === "ready"));
  return found.find((node) => node.name === name) ?? found.at(-1);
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
