import { areNested, nameOfKept } from "../../data/kept.ts";
import { keptIn, setOf } from "../../data/mirror-sets.ts";
import { mirrors, recordsAround } from "../../data/protection.ts";
import { type DataState, isInPlace, isOpen, operationsOn } from "../../data/records.ts";
import type { NodeId } from "../../ids.ts";
import { jobOfVolume } from "../../indexes.ts";
import type { NodeRecord } from "../../nodes/node-record.ts";
import { MAX_NODE_VOLUMES } from "../../schemas/nodes/node.ts";
import { ownerOf } from "../../services/owner.ts";
import type { JobSpec, VolumeSpec } from "../../spec.ts";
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
import { stopTask } from "../stop-task.ts";
import { type Fault, fault } from "../../../lib/errors.ts";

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
    const set = setAround(state, node.id, job, mount) ?? (data && setFor(mount, data));
    return set === undefined ? [] : [{ target: mount.target, set }];
  });
  const anonymous = state.volumes.get(volumeKey(anonymousName(job, spec.name), slot));
  const beside = mirrored[0]?.set;
  const isBeside = beside !== undefined && mayEnter(state, beside, node.id);
  const set = anonymous?.node === node.id ? anonymous.mirrorSet : isBeside ? beside : undefined;
  if (set !== undefined && spec.type === "service") mirrored.push({ target: null, set });
  return mirrored.length > 0 ? { mirrored } : {};
}

/**
 * Returns the set in which the node has the files of the mount. A reader of a path and a global
 * service have no record, and another job has its own, but all need the same files.
 */
function setAround(
  state: DataState,
  node: NodeId,
  job: string,
  mount: VolumeSpec,
): string | undefined {
  if (mount.kind === "bind")
    return recordsAround(state, node, hostPath(mount.source)).find((it) => it.mirrorSet)?.mirrorSet;
  if (mount.kind !== "named") return undefined;
  const record = state.volumes.get(volumeKey(engineVolumeName(job, mount), 1));
  return record?.node === node ? record.mirrorSet : undefined;
}

/** Restarts the node's tasks that still read the files which a move has left behind. */
export function restartReaders(tables: Tables, node: NodeId, change: Change): void {
  const isOutdated = ({ job, spec, mirrored }: Task, mount: VolumeSpec): boolean =>
    dataMounts(job, { ...spec, volumes: [mount] }).length === 0 &&
    setAround(tables.data, node, job, mount) !==
      mirrored?.find(({ target }) => target === mount.target)?.set;
  for (const task of tables.tasks.ofNode(node))
    if (task.spec.volumes.some((mount) => isOutdated(task, mount)))
      stopTask(tables, { ...task, mustRestart: true }, "the data that it reads has moved", change);
}

/** Forgets the job's failed moves into a set or out of it, so that the next try need not wait. */
export function retryMirrorMoves({ data, dataOperations }: Tables, job: string): void {
  for (const { id, request, phase } of operationsOn(data, data.volumes.where(jobOfVolume, job)))
    if (request.kind === "move" && request.isMirrored !== undefined && phase === "failed")
      dataOperations.remove(id);
}

/** Refuses a service with data in another job's set and other data, which would stay behind. */
export function checkSets({ volumes }: DataState, { name: job, services }: JobSpec): Fault | null {
  for (const service of services) {
    const records = dataMounts(job, service).map(({ name }) => volumes.get(volumeKey(name, 1)));
    const foreign = records.find((each) => each?.mirrorSet !== undefined && each.job !== job);
    if (!foreign || records.every((each) => each?.mirrorSet === foreign.mirrorSet)) continue;
    const message = `Service "${service.name}" could not follow the mirror of ${foreign.name}, because it has other data too`;
    const hint = `Move the service into job ${foreign.job}, or give its other mounts \`x-orch: {shared: true}\`.`;
    return fault("conflict", message, hint, { job, service: service.name });
  }
  return null;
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
