import { plainRows, type TableDescriptor } from "../collections/table.ts";
import type { NodeId } from "../ids.ts";
import { mirrorSetSchema } from "../schemas/data/mirror-set.ts";
import type { Task } from "../tasks/task.ts";
import { lacksVolume, type VolumeRecord } from "../tasks/volume.ts";
import type { NodeRecord } from "../nodes/node-record.ts";
import {
  type DataOperation,
  type DataState,
  isOpen,
  type KeptData,
  type MirrorSet,
  type Part,
  type VolumeParts,
} from "./records.ts";
import { isWorker } from "../nodes/role.ts";

/* Finds mirror sets, and what is in them. Decision 0151 has the protocol. */

export const MIRROR_SETS: TableDescriptor<string, MirrorSet> = {
  name: "mirrorSets",
  keyOf: ({ id }) => id,
  format: plainRows<MirrorSet>(mirrorSetSchema),
  hashedText: ({ id, epoch, owner, mirror }) =>
    `${id} ${epoch} ${owner} ${mirror?.node} ${mirror?.isCurrent}`,
};

/** No log lacks so many epochs. A larger leap shows a node that its cluster was recovered. */
export const LOST_EPOCHS = 1_000_000;

/** Each set has a folder here, with its mount and its sockets. A reboot empties it. */
export const MIRROR_RUN_FOLDER = "/run/orch-mirrors";
/** Matches the start of `mirrorVolume`. */
export const MIRROR_VOLUME: RegExp = /^orch-mirror\.[a-z0-9-]+\./u;

/** The engine's name for a mirrored volume. Its earlier files keep the usual name. */
export function mirrorVolume(set: string, name: string): string {
  return `orch-mirror.${set}.${name}`;
}

/** Returns the path of the machine for which a path in a set stands. Any other path stays. */
export function usualPath(path: string): string {
  return path.replace(/^\/run\/orch-mirrors\/[^/]+\/(?:files|mnt)\/paths(?=\/)/u, "");
}

/** A link that leads to the top of the file system only while tasks may write to it. */
export function mirrorRoot(set: string): string {
  return `${MIRROR_RUN_FOLDER}/${set}/files`;
}

/** Where a set has the data of a volume, or of a path if `name` begins with a slash. */
export function mirrorPath(set: string, name: string): string {
  return `${mirrorRoot(set)}/${name.startsWith("/") ? "paths" : "volumes/"}${name}`;
}

/** The sets of which the node is the owner, the mirror or a former holder. */
export function setsOn({ mirrorSets }: DataState, node: NodeId): readonly MirrorSet[] {
  return mirrorSets.size === 0 ? [] : mirrorSets.where(nodesOfSet, node);
}

export function nodesOfSet({ owner, mirror, former }: MirrorSet): readonly NodeId[] {
  return [...new Set([owner, ...(mirror ? [mirror.node] : []), ...former])];
}

export function setOf(
  { mirrorSets }: DataState,
  { mirrorSet }: Pick<VolumeRecord, "mirrorSet">,
): MirrorSet | undefined {
  return mirrorSet === undefined ? undefined : mirrorSets.get(mirrorSet);
}

export function recordsIn({ volumes }: DataState, set: string): readonly VolumeRecord[] {
  return volumes.where(setOfRecord, set);
}

function setOfRecord({ mirrorSet }: VolumeRecord): readonly string[] {
  return mirrorSet === undefined ? [] : [mirrorSet];
}

/** Snapshots and other kept data that are in the file system, and so follow its owner. */
export function keptIn({ keptData }: DataState, set: string): readonly KeptData[] {
  return keptData.where(setsOfParts, set);
}

export function setsOfParts({ parts }: Pick<VolumeParts, "parts">): readonly string[] {
  return [...new Set(parts.flatMap(({ mirrorSet }) => mirrorSet ?? []))];
}

/** The open operations that read or write the file system. */
export function operationsIn({ dataOperations }: DataState, set: string): readonly DataOperation[] {
  return dataOperations.where(setsOfOpen, set);
}

function setsOfOpen(operation: DataOperation): readonly string[] {
  if (!isOpen(operation)) return [];
  const { volumes, origins = [] } = operation;
  const parts = [...volumes.flatMap((each) => each.parts), ...origins.map(({ part }) => part)];
  return [...new Set([...setsOfParts({ parts }), ...volumes.flatMap(({ into }) => into ?? [])])];
}

export function setsOfTask({ mirrored = [] }: Task): readonly string[] {
  return [...new Set(mirrored.map(({ set }) => set))];
}

/** Returns the same parts in this set, or in their usual places. */
export function placedIn<Volume extends VolumeParts>(volume: Volume, set?: string): Volume {
  if (set === undefined && setsOfParts(volume).length === 0) return volume;
  const parts = volume.parts.map(({ mirrorSet: _mirrorSet, ...part }): Part =>
    set === undefined ? part : Object.assign(part, { mirrorSet: set }),
  );
  return { ...volume, parts };
}

/** Returns the parts of a volume as the targets of its operation get them. */
export function arriving(volume: DataOperation["volumes"][number]): typeof volume {
  return placedIn(volume, volume.into);
}

/** Returns the set if the operation is a move that hands it over, and so copies no files. */
export function switchedSet({ request, volumes }: DataOperation): string | undefined {
  if (request.kind !== "move" || request.isMirrored !== undefined) return undefined;
  return volumes.flatMap(setsOfParts)[0];
}

/** The open move that hands the set over. */
export function switchOf(state: DataState, { id }: MirrorSet): DataOperation | undefined {
  return operationsIn(state, id).find((each) => switchedSet(each) === id);
}

/** Whether the record is in a set that has had data, and that no owner has mounted now. */
export function isUnmounted(state: DataState, record: VolumeRecord): boolean {
  if (record.mirrorSet === undefined) return false;
  const set = setOf(state, record);
  return set === undefined || (!set.isMounted && set.wholeEpoch > 0);
}

/** Whether the node's engine lacks the volume of a record. A mirror set needs none. */
export function lacksData(node: NodeRecord, record: VolumeRecord): boolean {
  return record.mirrorSet === undefined && lacksVolume(node, record.name);
}

/** Whether every confirmed write is on two disks, and will stay so. */
export function isMirrored({ isMounted, mirror }: MirrorSet): boolean {
  return isMounted && mirror !== null && mirror.isCurrent && !mirror.isDismissed;
}

/** Whether the owner's files are not the known ones, so that another image may be newer. */
export function hasBreak(state: DataState, { id }: MirrorSet): boolean {
  return recordsIn(state, id).some(({ lineage }) => lineage?.break !== undefined);
}

/** Whether nothing is left in the set, and nothing is on its way there. */
export function isUnused(state: DataState, { id }: MirrorSet): boolean {
  return [recordsIn, keptIn, operationsIn].every((usersOf) => usersOf(state, id).length === 0);
}

/** A full member would mount a worker's image as root, and a worker would get a member's data. */
export function mayPair({ nodes }: DataState, one: NodeId, other: NodeId): boolean {
  const [a, b] = [nodes.get(one), nodes.get(other)];
  return a === undefined || b === undefined || isWorker(a) === isWorker(b);
}
