import { areNested, nameOfKept } from "../../data/kept.ts";
import { keptIn, setOf } from "../../data/mirror-sets.ts";
import { mirrors, recordsAround } from "../../data/protection.ts";
import { type DataState, isInPlace, isOpen, operationsOn } from "../../data/records.ts";
import type { NodeId } from "../../ids.ts";
import { jobOfVolume } from "../../indexes.ts";
import type { NodeRecord } from "../../nodes/node-record.ts";
import { MAX_NODE_VOLUMES } from "../../schemas/nodes/node.ts";
import { ownerOf } from "../../services/owner.ts";
import type { VolumeSpec } from "../../spec.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import type { Task } from "../../tasks/task.ts";
import {
  anonymousName,
  type DataMount,
  dataMounts,
  engineVolumeName,
  holdsVolume,
  hostPath,
  isInHome,
  recordOf,
  volumeKey,
} from "../../tasks/volume.ts";
import { createSet } from "./mirror-owner.ts";

/*
 * Decides which mounts of a placed task are in a mirror set. New data begins there, because a later
 * move would stop its service. Data that may exist already begins in its usual place, and moves.
 */

type Slot = Pick<Task, "job" | "spec" | "slot">;

/** Returns the field for a task that is placed on the node. It may make the job's set. */
export function mirroredOn(
  tables: Tables,
  { job, spec, slot }: Slot,
  id: NodeId | null,
  change: Change,
): Pick<Task, "mirrored"> {
  const isPossible = tables.mirrorSets.rows.size > 0 || spec.protection?.some((it) => it.mirror);
  const node = id === null || !isPossible ? undefined : tables.nodes.rows.get(id);
  if (node === undefined) return {};
  const [state, owner] = [tables.data, ownerOf(job, spec)];
  let home = homeOf(state, owner);
  const setFor = (mount: VolumeSpec, data: DataMount): string | undefined => {
    const known = recordOf((key) => state.volumes.get(key), data, slot);
    const nested = state.volumes
      .where(jobOfVolume, owner)
      .find((each) => each.node === node.id && areNested(each.name, data.name));
    if (known ?? nested) return (known ?? nested)?.mirrorSet;
    if (!mirrors(state, owner, spec, mount) || !isNew(state, owner, mount, data, node))
      return undefined;
    home ??= createSet(tables, owner, node.id, change);
    return mayEnter(state, home, node.id) ? home : undefined;
  };
  const mirrored = spec.volumes.flatMap((mount): NonNullable<Task["mirrored"]> => {
    const [data] = dataMounts(job, { ...spec, volumes: [mount] });
    // A reader of a path has no record, and another job has its own, but they need the same files.
    const path = mount.kind === "bind" ? hostPath(mount.source) : null;
    const [around] = recordsAround(state, node.id, path).flatMap((each) => each.mirrorSet ?? []);
    // A global service has no record either, but reads the volume of its node.
    const name = mount.kind === "named" && data === undefined && engineVolumeName(job, mount);
    const volume = name ? state.volumes.get(volumeKey(name, 1)) : undefined;
    const set =
      around ?? (volume?.node === node.id ? volume.mirrorSet : data && setFor(mount, data));
    return set === undefined ? [] : [{ target: mount.target, set }];
  });
  const anonymous = state.volumes.get(volumeKey(anonymousName(job, spec.name), slot));
  const beside = mirrored[0]?.set;
  const isBeside = beside !== undefined && mayEnter(state, beside, node.id);
  const set = anonymous?.node === node.id ? anonymous.mirrorSet : isBeside ? beside : undefined;
  if (set !== undefined && spec.type === "service") mirrored.push({ target: null, set });
  return mirrored.length > 0 ? { mirrored } : {};
}

/** Returns the set that has the job's live data, or to which some of that is on its way. */
export function homeOf(state: DataState, job: string): string | undefined {
  const records = state.volumes.where(jobOfVolume, job);
  const entering = operationsOn(state, records)
    .filter(isOpen)
    .flatMap(({ volumes }) => volumes.flatMap(({ into }) => into ?? []));
  return records.flatMap((each) => setOf(state, each)?.id ?? [])[0] ?? entering[0];
}

/** A deletion that is under way in the set could hit the place of new data. */
export function mayEnter(state: DataState, set: string, node: NodeId): boolean {
  const isDeleting = keptIn(state, set).some((row) => row.dropped && isInPlace(row.generation));
  return state.mirrorSets.get(set)?.owner === node && !isDeleting;
}

/** Whether the node is known to have nothing in the mount's usual place. */
function isNew(
  state: DataState,
  job: string,
  mount: VolumeSpec,
  { name, isPath, isExternal }: DataMount,
  node: NodeRecord,
): boolean {
  if (state.keptData.where(nameOfKept, name).some((row) => row.node === node.id)) return false;
  if (isPath) return isInHome(job, name);
  const isListed = (node.volumes?.length ?? Infinity) < MAX_NODE_VOLUMES;
  const isPlain = mount.kind === "named" && mount.driver === null && !isExternal;
  return isPlain && isListed && !name.includes("{{") && !holdsVolume(node, name);
}
