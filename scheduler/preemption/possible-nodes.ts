import type { ClusterState } from "../../state/cluster.ts";
import type { Job } from "../../state/jobs/job.ts";
import type { NodeRecord } from "../../state/nodes/node-record.ts";
import { isGlobal, slotOfNode } from "../../state/services/slots.ts";
import type { ServiceData } from "../placement/data-places.ts";
import { isEligible } from "../placement/filter.ts";
import type { Waiting } from "./future-node.ts";
import { Primaries } from "../placement/primaries.ts";

/** Returns the nodes on which a task would be placed if they had room for it. */
export function possibleNodes(
  state: ClusterState,
  job: Job,
  { task: { slot }, service }: Waiting,
  data: ServiceData | null,
): readonly NodeRecord[] {
  const all = [...state.nodes.values()];
  const own = isGlobal(service) ? all.filter((node) => slotOfNode(node) === slot) : all;
  const nodes = own.filter((node) => isEligible(node, service));
  if (data === null) return nodes;
  const primaries = new Primaries(state, job, new Map());
  const ofPrimaries = primaries.nodesFor(service);
  if ("code" in ofPrimaries) return [];
  const ofNetwork = data.group.isOnOneNode ? primaries.nodeOfAny(data.group.services) : null;
  const ofData = data.placesOf(slot).map(({ node }) => node);
  const ties = [...ofPrimaries, ...ofData, ofNetwork].filter((id) => id !== null);
  const found = data.foundFor(slot);
  const mayShare = ties.length > 0 || (nodes.length === 1 && !data.isSpread());
  return nodes.filter(
    (node) =>
      ties.every((id) => id === node.id) &&
      found.every((volume) => volume.nodes.includes(node)) &&
      (mayShare || !data.isTakenOn(node.id)),
  );
}
