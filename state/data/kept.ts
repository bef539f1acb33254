import type { NodeId } from "../ids.ts";
import { nodeOfVolume } from "../indexes.ts";
import { mayFindDataOf } from "./heir.ts";
import { STACK_LABEL } from "../swarm/names.ts";
import { isInHome, lacksVolume, type VolumeRecord } from "../tasks/volume.ts";
import {
  type DataState,
  IN_PLACE,
  isInPlace,
  type KeptData,
  openOperations,
  type VolumeId,
} from "./records.ts";
import { setsOfParts } from "./mirror-sets.ts";
import { pathOf } from "./protection.ts";

/* Finds the copies of a volume, and its outdated data. */

export function nameOfKept({ name }: KeptData): readonly string[] {
  return [name];
}

export function nodeOfKept({ node }: KeptData): readonly string[] {
  return [node];
}

export function nodeOfDropped({ node, dropped }: KeptData): readonly string[] {
  return dropped === undefined ? [] : [node];
}

/** Whether a member has the data, and is not about to delete it. */
export function isKept(state: DataState, row: KeptData): boolean {
  const node = state.nodes.get(row.node);
  if (node === undefined || row.dropped !== undefined) return false;
  return row.generation !== IN_PLACE || !lacksVolume(node, row.name);
}

/**
 * Returns what members keep of a volume, the newest first. Snapshots belong to their job, and
 * single files cannot stand in for the volume.
 */
export function keptOf(state: DataState, { name, slot }: VolumeId): readonly KeptData[] {
  return state.keptData
    .where(nameOfKept, name)
    .filter((row) => row.slot === slot && !row.snapshot && !row.isFiles && isKept(state, row))
    .toSorted((a, b) => b.atMs - a.atMs);
}

/**
 * Returns the copies of the record's data, the newest first. A copy that is older than the record
 * has other data, which was forgotten. So no copy of an empty volume ever replaces it.
 */
export function copiesOf(state: DataState, record: VolumeRecord): readonly KeptData[] {
  return keptOf(state, record).filter(
    ({ kind, atMs }) => kind === "copy" && atMs >= record.createdAtMs,
  );
}

/** Returns what a node has in the place of a volume, which all slots have in common. */
export function keptInPlace(
  state: DataState,
  { name, slot }: VolumeId,
  node: NodeId,
): readonly KeptData[] {
  const hasOwnPlace = (row: KeptData): boolean =>
    name.includes("{{") || row.parts[0]?.kind === "anonymous";
  return state.keptData
    .where(nameOfKept, name)
    .filter(
      (row) =>
        row.node === node &&
        row.generation === IN_PLACE &&
        (row.slot === slot || !hasOwnPlace(row)),
    );
}

/** Whether these are the names of two folders, of which one contains the other. */
export function areNested(a: string, b: string): boolean {
  return a.startsWith(`${b}/`) || b.startsWith(`${a}/`);
}

/** Returns a record whose files would be deleted with the kept folder. */
export function liveAround(state: DataState, row: KeptData): VolumeRecord | undefined {
  if (!isInPlace(row.generation) || !row.name.includes("/")) return undefined;
  const [set] = setsOfParts(row);
  // A set has each path once, also if several jobs have a record of it.
  const placeOf = (name: string): string => (set === undefined ? name : (pathOf({ name }) ?? name));
  const isShared = (name: string): boolean =>
    areNested(placeOf(name), placeOf(row.name)) ||
    (set !== undefined && placeOf(name) === placeOf(row.name));
  return state.volumes
    .where(nodeOfVolume, row.node)
    .find(({ name, mirrorSet }) => mirrorSet === set && isShared(name));
}

/** Whether the node has an order to delete what is in the volume's place. */
export function isBeingDeleted(state: DataState, volume: VolumeId, node: NodeId): boolean {
  return (
    keptInPlace(state, volume, node).some(({ dropped }) => dropped !== undefined) ||
    state.keptData
      .where(nodeOfDropped, node)
      .some((row) => row.generation === IN_PLACE && areNested(row.name, volume.name)) ||
    openOperations(state, node).some(
      ({ request }) => request.kind === "delete" && request.name === volume.name,
    )
  );
}

/** Whether a slot without data must not begin on the node, because it would find outdated data. */
export function hasOutdated(state: DataState, volume: VolumeId, node: NodeId): boolean {
  if (state.keptData.size + state.dataOperations.size === 0) return false;
  const isLeft = (row: KeptData): boolean => row.kind === "left" && isKept(state, row);
  if (keptInPlace(state, volume, node).some(isLeft) || isBeingDeleted(state, volume, node))
    return true;
  const member = state.nodes.get(node);
  return state.keptData
    .where(nameOfKept, volume.name)
    .some((row) => member !== undefined && isLeft(row) && mayFindDataOf(state, member, row));
}

/** Whether the data is in a folder or a storage of the user, which orch never empties. */
export function isUsersFolder(
  row: Pick<KeptData, "job" | "name"> & Partial<Pick<KeptData, "parts" | "staysOnDisk">>,
): boolean {
  if (row.staysOnDisk) return true;
  if (pathOf(row) !== null) return !isInHome(row.job, row.name);
  const [part] = row.parts ?? [];
  if (part?.kind !== "volume") return false;
  // No job has created an external volume, so it has no such label.
  if (!(STACK_LABEL in part.labels)) return true;
  if (part.driver === null) return false;
  return !isInHome(row.job, `${row.job}:${part.driver.options["device"]}`);
}
