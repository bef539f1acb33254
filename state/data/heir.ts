import type { NodeId } from "../ids.ts";
import { slotOfNode } from "../services/slots.ts";
import { engineKey, lacksVolume, type VolumeRecord } from "../tasks/volume.ts";
import type { NodeRecord } from "../nodes/node-record.ts";
import { predates } from "../replay-rules.ts";

/*
 * Recognizes a machine that has joined again as a new node. Its engine id is not enough, because
 * machines that were copied from one image have the same.
 */

interface Members {
  readonly nodes: ReadonlyMap<NodeId, NodeRecord>;
  readonly featureLevel: number;
}

export function withSameEngineId(
  nodes: Iterable<NodeRecord>,
  node: NodeRecord,
): readonly NodeRecord[] {
  return [...nodes].filter(
    ({ id, engineId }) => id !== node.id && engineId !== null && engineId === node.engineId,
  );
}

/** Returns the newest node with the same engine id, if each has followed the one before it. */
export function heirOf({ nodes, featureLevel }: Members, node: NodeRecord): NodeRecord | undefined {
  if (node.liveness !== "down") return undefined;
  const others = withSameEngineId(nodes.values(), node);
  if (predates(featureLevel, "succession"))
    return others.find(({ joinedAtMs }) => others.length === 1 && joinedAtMs >= node.livenessAtMs);
  let last: NodeRecord | undefined;
  for (const next of [node, ...others].toSorted((a, b) => slotOfNode(a) - slotOfNode(b))) {
    if (last !== undefined && !follows(next, last)) return undefined;
    last = next;
  }
  return last === node ? undefined : last;
}

/** A machine can join before its old node is declared down. It then has that node's addresses. */
function follows(next: NodeRecord, old: NodeRecord): boolean {
  if (old.liveness !== "down") return false;
  return next.joinedAtMs >= old.livenessAtMs || engineKey(next) === engineKey(old);
}

/**
 * Whether a task on `node` could find data that is recorded for another node, which is down. The
 * records pass to the heir only when that node is removed.
 */
export function mayFindDataOf(
  members: Members,
  node: NodeRecord,
  data: Pick<VolumeRecord, "name" | "node" | "engineId">,
): boolean {
  const old = members.nodes.get(data.node);
  if (old?.liveness !== "down" || node.engineId === null || node.engineId !== data.engineId)
    return false;
  if (data.name.includes("/") || node.volumes?.includes(data.name) === true) return true;
  if (predates(members.featureLevel, "succession") || lacksVolume(node, data.name)) return false;
  return heirOf(members, old) === node;
}
