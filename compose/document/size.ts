import type { Tree } from "./tree.ts";

/**
 * Returns how many characters a tree would have with all its aliases expanded. Aliases share their
 * tree, so each distinct subtree is measured only once. `known` caches the sizes.
 */
export function expandedSize(tree: Tree, known: Map<Tree, number> = new Map()): number {
  const earlier = known.get(tree);
  if (earlier !== undefined) return earlier;
  let size = 1;
  if (tree.kind === "scalar") size += tree.source.length;
  else if (tree.kind === "list") for (const item of tree.items) size += expandedSize(item, known);
  else for (const [key, { value }] of tree.entries) size += key.length + expandedSize(value, known);
  known.set(tree, size);
  return size;
}
