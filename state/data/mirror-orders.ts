import type { NodeId } from "../ids.ts";
import { datasetOf } from "./dataset.ts";
import { hasBreak, isMirrored, recordsIn, setsOn } from "./mirror-sets.ts";
import { protectionOf } from "./protection.ts";
import type { DataState, MirrorSet, OrderOf } from "./records.ts";
import { suppliesOf } from "./supplies-of.ts";

export type MirrorOrder = OrderOf<"mirror">;

/** Returns the node's standing orders, one for each set of which it may have an image. */
export function mirrorOrders(state: DataState, node: NodeId): readonly MirrorOrder[] {
  return setsOn(state, node).flatMap((set) => mirrorOrder(state, set, node) ?? []);
}

function roleOf(state: DataState, set: MirrorSet, node: NodeId): MirrorOrder["role"] | null {
  // An outdated image is better than none, so it stays until the data has two disks again.
  if (set.former.includes(node))
    return set.isRetired || (isMirrored(set) && !hasBreak(state, set)) ? "delete" : "former";
  if (set.isRetired) return null;
  return set.owner === node ? "owner" : "mirror";
}

function mirrorOrder(state: DataState, set: MirrorSet, node: NodeId): MirrorOrder | null {
  const [role, { epoch, wholeEpoch, isMounted, mirror }] = [roleOf(state, set, node), set];
  if (role === null) return null;
  const records = recordsIn(state, set.id);
  const users = role === "mirror" && records[0] ? datasetOf(state, records[0]).services : [];
  const peer = state.nodes.get(role === "owner" && mirror !== null ? mirror.node : set.owner);
  const versions = [...new Set(users.map(({ job }) => job.version))];
  const facts = [epoch, role, mirror?.isCurrent, mirror?.isDismissed, ...versions];
  return {
    kind: "mirror",
    // A result counts only under the id of its order, and so only in that epoch.
    id: `mirror ${set.id} ${facts.join(" ")}`,
    operation: set.id,
    parts: [],
    role,
    epoch,
    wholeEpoch,
    isMounted,
    owner: set.owner,
    mirror,
    peer: { name: peer?.name ?? "", addresses: role === "owner" ? (peer?.addresses ?? []) : [] },
    bytesPerSecond: protectionOf(state, records).bytesPerSecond,
    services: users.map(({ job, service }) => suppliesOf(job.name, service)),
  };
}
