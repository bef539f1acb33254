import { blockOf, ipv4Text } from "../../../../lib/net/ip-range.ts";
import type { NodeId } from "../../../../state/ids.ts";
import type { Changed, Directory } from "../../../../state/overlay/directory.ts";
import type { PeerRow } from "../../../../state/overlay/rows.ts";
import { networkTopic, topicsOfRow } from "../../../../state/overlay/topics.ts";
import type { Site } from "../site.ts";
import type { Element, ElementStore } from "./element-store.ts";
import { peerMark } from "./marks.ts";

/**
 * Brings the elements about other nodes that are workers up to date. Root on a worker can use any
 * address of its subnet, so the rules judge the whole machine, and not its single tasks.
 */
export function updateWorkers(
  store: ElementStore,
  site: Site,
  directory: Directory,
  changed: Changed,
): void {
  const nodes = new Set<NodeId>();
  for (const { before, after } of [...changed.peers, ...changed.endpoints])
    for (const row of [before, after]) if (row !== undefined) nodes.add(row.node);
  if (nodes.delete(site.node))
    for (const { node, workerTopics } of directory.peers.values())
      if (workerTopics !== undefined && node !== site.node) nodes.add(node);
  for (const node of nodes) {
    const peer = directory.peers.get(node);
    store.put(`worker ${node}`, peer === undefined ? [] : elementsOf(peer, site, directory));
  }
}

function elementsOf(
  { node, subnet, workerTopics }: PeerRow,
  site: Site,
  directory: Directory,
): readonly Element[] {
  if (workerTopics === undefined) return [];
  const mark = peerMark(site.range, subnet);
  const networks = directory.endpointsOn(node).flatMap((row) => row.networks);
  const followed = new Set([...workerTopics, ...networks.map(networkTopic)]);
  const callees = directory
    .endpointsOn(site.node)
    .filter((row) => topicsOfRow(row).some((topic) => followed.has(topic)));
  return [
    ["workers", String(mark)],
    ["worker_subnets", `${mark} . ${ipv4Text(blockOf(subnet).first)}`],
    ...callees.map(({ address }): Element => ["admitted", `${mark} . ${address}`]),
  ];
}
