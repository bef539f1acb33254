import type { NodeId } from "../ids.ts";
import { DEFAULT_DATACENTER, type NodeFacts, type NodeRecord } from "./node-record.ts";

/* What the cluster believes of a worker, which may be hostile (decision 0116). */

/** Whether the node is confined. A node that is being demoted is still trusted. */
export function isWorker({ role }: Pick<NodeRecord, "role">): boolean {
  return role === "worker";
}

/** Whether the node may become a voter or a standby. */
export function mayHoldLog({ mayVote, role }: NodeRecord): boolean {
  return mayVote && role === undefined;
}

/** Whether the log has somewhere to go if this node gives it up. */
export function hasOtherKeeper(nodes: ReadonlyMap<NodeId, NodeRecord>, id: NodeId): boolean {
  return [...nodes.values()].some(
    (node) => node.id !== id && !node.leaving && mayHoldLog(node) && node.liveness === "ready",
  );
}

/** The fields that make a node a worker. */
export function asWorker({
  publishAddress,
  addresses,
}: NodeFacts): Pick<NodeRecord, "role" | "trustedAddresses"> {
  return { role: "worker", trustedAddresses: { publishAddress, addresses } };
}

/**
 * Returns a worker's facts without those that would attract tasks. `old` is its record; undefined
 * if it joins.
 */
export function workerFacts(old: NodeRecord | undefined, facts: NodeFacts): NodeFacts {
  if (old === undefined) return { ...facts, labels: {}, datacenter: DEFAULT_DATACENTER };
  const { labels, datacenter } = old.declared ?? old;
  const { engineId: said } = facts;
  // With the id of another node's engine, it would inherit that node's data.
  const engineId =
    said === null || said === old.engineId ? said : `${old.id}/${said.slice(0, 200)}`;
  return { ...facts, name: old.declaredName ?? old.name, labels, datacenter, engineId };
}

/** Returns the facts of a member as far as they count. */
export function credited(node: NodeRecord, facts: NodeFacts): NodeFacts {
  return isWorker(node) ? workerFacts(node, facts) : facts;
}

/** The fields of a record that outlast the node's facts and its next admission. */
export function roleFields({
  role,
  trustedAddresses,
}: NodeRecord): Pick<NodeRecord, "role" | "trustedAddresses"> {
  return { ...(role && { role }), ...(trustedAddresses && { trustedAddresses }) };
}
