import type { NodeId } from "../../ids.ts";
import type { NodeFacts, NodeRecord } from "../../nodes/node-record.ts";
import { isWorker } from "../../nodes/role.ts";
import { MAX_NODE_VOLUMES } from "../../schemas/nodes/node.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import { engineKey, type VolumeRecord } from "../../tasks/volume.ts";
import { partsOf } from "../../data/dataset.ts";
import { foundElsewhere } from "../../data/found.ts";
import { IN_PLACE } from "../../data/records.ts";
import { keptRow } from "./kept-data.ts";
import { predates } from "../../replay-rules.ts";

/**
 * How long a node may take to report a volume that its engine has made for a task. A volume that
 * appears later was made by somebody else, so it may hold data.
 */
const REPORT_MS = 15_000;

/** Notes that a volume of the node's engine must not attract tasks. */
export function ignoreVolume(tables: Tables, id: NodeId, name: string, change: Change): void {
  const owner = tables.nodes.rows.get(id);
  if (owner === undefined) return;
  for (const node of tables.nodes.rows.values()) {
    if (engineKey(node) !== engineKey(owner)) continue;
    const others = (node.ignoredVolumes ?? []).filter((each) => each.name !== name);
    const ignoredVolumes = [...others, { name, sinceMs: change.timeMs }].slice(-MAX_NODE_VOLUMES);
    tables.nodes.put({ ...node, ignoredVolumes });
  }
}

/** Called when a task has ended that used the volume. A user may make a fresh copy only later. */
export function outdateFound(tables: Tables, name: string): void {
  if (predates(tables.cluster.featureLevel, "outdated-volumes")) return;
  for (const node of foundElsewhere(tables.data, name)) {
    const { outdatedVolumes = [] } = node;
    if (!outdatedVolumes.includes(name))
      tables.nodes.put({ ...node, outdatedVolumes: [...outdatedVolumes, name] });
  }
}

/** Keeps tasks from the other volumes with the record's name. Their age is not known. */
export function setFoundAside(tables: Tables, record: VolumeRecord): void {
  const content = { kind: "left", generation: IN_PLACE, atMs: 0, bytes: null } as const;
  for (const { id } of foundElsewhere(tables.data, record.name))
    for (const volume of partsOf(tables.data, [record]))
      tables.keptData.put(keptRow(tables, volume, id, content));
}

/**
 * Returns what the cluster knows about a node's volumes after the node has sent new facts. A node
 * whose engine does not answer still has its volumes.
 */
export function knownVolumes(
  old: NodeRecord | undefined,
  facts: NodeFacts,
  { timeMs }: Change,
): Pick<NodeRecord, "volumes" | "ignoredVolumes" | "outdatedVolumes"> {
  const volumes = facts.volumes ?? old?.volumes;
  const ignoredVolumes = (old?.ignoredVolumes ?? []).filter(({ name, sinceMs }) =>
    old?.volumes?.includes(name) === true
      ? volumes?.includes(name) === true
      : timeMs - sinceMs < REPORT_MS,
  );
  // A worker could name any volume to attract its tasks.
  if (old !== undefined && isWorker(old))
    for (const name of new Set(volumes).difference(new Set(old.volumes)))
      if (!ignoredVolumes.some((each) => each.name === name))
        ignoredVolumes.push({ name, sinceMs: timeMs });
  const outdatedVolumes = (old?.outdatedVolumes ?? []).filter((name) => volumes?.includes(name));
  return {
    ...(volumes === undefined ? {} : { volumes }),
    ...(ignoredVolumes.length === 0 ? {} : { ignoredVolumes }),
    ...(outdatedVolumes.length > 0 && { outdatedVolumes }),
  };
}
