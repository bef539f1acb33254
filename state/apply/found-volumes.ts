import type { NodeId } from "../ids.ts";
import type { NodeFacts, NodeRecord } from "../nodes/node-record.ts";
import { MAX_NODE_VOLUMES } from "../schemas/node.ts";
import type { Change, Tables } from "../tables/tables.ts";
import { engineKey } from "../tasks/volume.ts";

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

/**
 * Returns what the cluster knows about a node's volumes after the node has sent new facts. A node
 * whose engine does not answer still has its volumes.
 */
export function knownVolumes(
  old: NodeRecord | undefined,
  facts: NodeFacts,
  { timeMs }: Change,
): Pick<NodeRecord, "volumes" | "ignoredVolumes"> {
  const volumes = facts.volumes ?? old?.volumes;
  const ignoredVolumes = (old?.ignoredVolumes ?? []).filter(({ name, sinceMs }) =>
    old?.volumes?.includes(name) === true
      ? volumes?.includes(name) === true
      : timeMs - sinceMs < REPORT_MS,
  );
  return {
    ...(volumes === undefined ? {} : { volumes }),
    ...(ignoredVolumes.length === 0 ? {} : { ignoredVolumes }),
  };
}
