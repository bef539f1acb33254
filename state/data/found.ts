import type { NodeRecord } from "../nodes/node-record.ts";
import { nameOfVolume } from "../indexes.ts";
import { engineKey, holdsVolume } from "../tasks/volume.ts";
import { hasOutdated } from "./kept.ts";
import type { DataState } from "./records.ts";

/** Returns the nodes with a volume of this name that would attract a slot without data. */
export function foundElsewhere(state: DataState, name: string): readonly NodeRecord[] {
  const owners = new Set(state.volumes.where(nameOfVolume, name).map(({ node }) => node));
  const holders = [...state.nodes.values()].filter(
    (node) => !owners.has(node.id) && holdsVolume(node, name),
  );
  if (holders.length === 0) return [];
  const engines = new Set([...owners].flatMap((id) => state.nodes.get(id) ?? []).map(engineKey));
  return holders.filter(
    (node) => !engines.has(engineKey(node)) && !hasOutdated(state, { name, slot: 1 }, node.id),
  );
}
