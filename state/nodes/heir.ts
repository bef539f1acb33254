import type { NodeRecord } from "./node-record.ts";

/* Recognizes a machine that has joined again as a new node. */

export function withSameEngineId(
  nodes: Iterable<NodeRecord>,
  node: NodeRecord,
): readonly NodeRecord[] {
  return [...nodes].filter(
    ({ id, engineId }) => id !== node.id && engineId !== null && engineId === node.engineId,
  );
}

/**
 * If the only other node with the same engine id joined after this one had gone down, it is the
 * same machine. Otherwise the machines were copied from one image, and the id does not say whose
 * data it is.
 */
export function heirOf(nodes: Iterable<NodeRecord>, node: NodeRecord): NodeRecord | undefined {
  const others = withSameEngineId(nodes, node);
  if (node.liveness !== "down" || others.length !== 1) return undefined;
  return others.find(({ joinedAtMs }) => joinedAtMs >= node.livenessAtMs);
}
