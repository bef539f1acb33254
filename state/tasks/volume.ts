import { oncePer } from "../../lib/once-per.ts";
import type { NodeRecord } from "../nodes/node-record.ts";
import type { DataOf } from "../schemas/data-of.ts";
import { MAX_NODE_VOLUMES } from "../schemas/nodes/node.ts";
import { volumeRecordSchema } from "../schemas/data/volume.ts";
import { isGlobal } from "../services/slots.ts";
import type { JobSpec, ServiceSpec, VolumeSpec } from "../spec.ts";
import { swarmServiceName } from "../swarm/names.ts";
import type { Task } from "./task.ts";
import { plainRows, type TableDescriptor } from "../collections/table.ts";
import { ownerOf } from "../services/owner.ts";
import { swarmNodeId } from "../swarm/ids.ts";

export interface VolumeRecord extends DataOf<typeof volumeRecordSchema> {}

/** A mount that gives a task data which exists on one node only. */
export interface DataMount {
  /**
   * The name of the data in the cluster. For a named volume this is the name that the engine knows,
   * usually `<job>_<volume>`. For a path of the machine it is `<job>:<path>`, because jobs that
   * mount the same path, such as /var/log, need not run on the same node.
   */
  readonly name: string;
  readonly readOnly: boolean;
  /** Whether this is a path of the machine, and not a volume of the engine. */
  readonly isPath: boolean;
  /** Whether the path is relative in the Compose file. */
  readonly isRelative: boolean;
  /** Whether all replicas use the same data: that of a relative path, or with `replicas: share`. */
  readonly isCommon: boolean;
  /** Whether this is a volume that orch never creates. */
  readonly isExternal: boolean;
}

/** Returns the engine's name for a named volume of a job. Compose uses the same name. */
export function engineVolumeName(
  job: string,
  { name, engineName }: Pick<Extract<VolumeSpec, { kind: "named" }>, "name" | "engineName">,
): string {
  return engineName ?? `${job}_${name}`;
}

/**
 * Paths that exist on every machine and hold no service data: kernel interfaces, sockets, and files
 * that describe the machine. Compose files often mount them without `:ro`, for example
 * /var/run/docker.sock and /etc/localtime. Two folders in /run do hold data, because desktop
 * systems mount disks there.
 */
const PATHS_OF_EVERY_MACHINE =
  /^\/(?:(?:dev|proc|sys|run(?!\/media|\/desktop\/mnt)|var\/run|lib\/modules|usr\/share\/zoneinfo|tmp\/\.X11-unix)(?:\/|$)|etc\/(?:localtime|timezone|hostname|hosts|resolv\.conf|machine-id|passwd|group)$)/;

/**
 * Returns the mounts of a service that tie its tasks to the node with the data: all named volumes,
 * and all writable or relative paths of the machine. Shared volumes and paths that every machine
 * has are left out.
 */
export function dataMounts(job: string, service: ServiceSpec): readonly DataMount[] {
  if (service.volumes.length === 0) return NO_MOUNTS;
  const mounts = new Map<string, DataMount>();
  for (const volume of service.volumes) {
    if ((volume.kind !== "named" && volume.kind !== "bind") || volume.shared) continue;
    const { readOnly } = volume;
    const path = volume.kind === "bind" ? hostPath(volume.source) : null;
    const isRelative = volume.relative !== undefined;
    // A global service has its own data on each node, and its tasks never move.
    if (isGlobal(service) && !isRelative) continue;
    if (volume.kind === "bind" && ((readOnly && !isRelative) || path === null)) continue;
    const name =
      volume.kind === "bind"
        ? pathName(ownerOf(job, service), volume.source)
        : withTemplate(
            engineVolumeName(job, volume),
            "Service.Name",
            swarmServiceName(job, service),
          );
    const isReadOnly = readOnly && (mounts.get(name)?.readOnly ?? true);
    mounts.set(name, {
      name,
      readOnly: isReadOnly,
      isPath: volume.kind === "bind",
      isRelative: isRelative || mounts.get(name)?.isRelative === true,
      isCommon: isRelative || isSharedByReplicas(volume) || mounts.get(name)?.isCommon === true,
      isExternal: volume.kind === "named" && volume.isExternal === true,
    });
  }
  return [...mounts.values()];
}

/** Fills in one template, such as `Task.Slot`, in the name of a volume. */
export function withTemplate(name: string, template: string, value: string): string {
  if (!name.includes("{{")) return name;
  return name.replaceAll(/\{\{ *\.([\w.]+) *\}\}/g, (whole, found) =>
    found === template ? value : whole,
  );
}

/** Returns the name that a node's engine has for the volume of a record. */
export function filledVolumeName(
  { name, slot }: Pick<VolumeRecord, "name" | "slot">,
  node: { readonly id: string; readonly name: string },
): string {
  return Object.entries({
    "Task.Slot": String(slot),
    "Node.Hostname": node.name,
    "Node.ID": swarmNodeId(node.id),
  }).reduce((text, [template, value]) => withTemplate(text, template, value), name);
}

const NO_MOUNTS: readonly DataMount[] = [];

/** Returns the cluster-wide name for a job's data in a host path. */
export function pathName(job: string, path: string): string {
  return `${job}:${hostPath(path)}`;
}

/**
 * The folder on a node for the relative paths of a job that came from a machine without a node. It
 * is outside the node's data folder, which an uninstallation may delete.
 */
export function dataHome(job: string): string {
  return `/var/lib/orch-data/${job}`;
}

/** Whether the data of this name is in the job's `dataHome`. */
export function isInHome(job: string, name: string): boolean {
  return `${name}/`.startsWith(`${job}:${dataHome(job)}/`);
}

/** Returns the cluster-wide name for the anonymous volumes of a service. */
export function anonymousName(job: string, service: string): string {
  return `${job}.${service}:anonymous`;
}

/** Returns the target of an anonymous volume as records have it: without a slash at the end. */
export function plainTarget(target: string): string {
  return target.replace(/\/+$/, "");
}

/** Returns where these mounts write to anonymous volumes. An image may declare more of them. */
export function anonymousTargets(volumes: readonly VolumeSpec[]): readonly string[] {
  return volumes.flatMap((volume) =>
    volume.kind === "anonymous" && !volume.readOnly ? plainTarget(volume.target) : [],
  );
}

export function isSharedByReplicas(volume: VolumeSpec): boolean {
  return "replicas" in volume && (volume.replicas === "share" || volume.replicas === "implied");
}

/** Returns the slot under which the data of a task in `slot` is recorded. */
export function dataSlot({ isCommon }: Pick<DataMount, "isCommon">, slot: number): number {
  return isCommon ? 1 : slot;
}

/** Whether the task mounts the data of this record as its own. */
export function usesData({ job, spec, slot }: Task, record: VolumeRecord): boolean {
  if (record.anonymous)
    return record.name === anonymousName(job, spec.name) && record.slot === slot;
  return dataMounts(job, spec).some(
    (mount) => mount.name === record.name && [slot, dataSlot(mount, slot)].includes(record.slot),
  );
}

/** Whether the node's engine has a volume of this name that may hold data. */
export function holdsVolume({ volumes, ignoredVolumes = [] }: NodeRecord, name: string): boolean {
  return volumes?.includes(name) === true && !ignoredVolumes.some((each) => each.name === name);
}

/** Whether the node has listed all named volumes of its engine, and this one is not among them. */
export function lacksVolume({ volumes }: NodeRecord, name: string): boolean {
  if (volumes === undefined || volumes.length >= MAX_NODE_VOLUMES) return false;
  // The name of a path or one with a template is never listed.
  return /^[\w.-]+$/.test(name) && !volumes.includes(name);
}

/** Describes the anonymous volumes that a task would not take to another node. Null if none. */
export function anonymousData({
  spec: { volumes, options },
  hasVolumes,
  anonymous,
}: Task): string | null {
  const written = volumes.filter((volume) => "readOnly" in volume && !volume.readOnly);
  const targets =
    anonymous ?? written.flatMap(({ kind, target }) => (kind === "anonymous" ? target : []));
  if (targets.length > 0) return `its anonymous volume at ${targets.join(" and ")}`;
  if (hasVolumes !== true || anonymous !== undefined) return null;
  // A worker reports only that the container writes to some volume.
  const hasOthers = written.some(({ kind }) => kind === "named") || "volumesFrom" in options;
  return hasOthers
    ? "any anonymous volume that its image may declare"
    : "the anonymous volume that its image declares";
}

/**
 * Returns a key that is equal for nodes that share an engine, as in `orch dev`. The engine id alone
 * is not enough, because machines cloned from one image have the same id.
 */
export function engineKey({
  engineId,
  addresses,
}: Pick<NodeRecord, "engineId" | "addresses">): string {
  const hosts = addresses.map((address) => address.split("/")[2] ?? "");
  return [engineId, ...hosts.filter((host) => !/^(?:127\.|::1$)/.test(host))].join(" ");
}

/**
 * Returns the targets of the mounts whose host folder may be created, because no task has used it
 * yet. After the first use, a missing folder means that a disk is not mounted. Creating it would
 * start the service with an empty folder, although its data exists. `find` looks up a record by
 * key.
 */
export function newMounts(
  { job, slot, spec }: { readonly job: string; readonly slot: number; readonly spec: ServiceSpec },
  find: (key: string) => Pick<VolumeRecord, "isUsed"> | undefined,
): readonly string[] {
  return spec.volumes.flatMap((volume) => {
    if (volume.kind !== "bind" || volume.shared || volume.mustExist === true) return [];
    const isRelative = volume.relative !== undefined;
    if (volume.readOnly && !isRelative) return [];
    const name = pathName(ownerOf(job, spec), volume.source);
    const isCommon = isRelative || isSharedByReplicas(volume);
    const record = find(volumeKey(name, dataSlot({ isCommon }, slot)));
    return record?.isUsed === false ? [volume.target] : [];
  });
}

/**
 * Returns a path of the machine without `.`, `..`, repeated slashes and a slash at the end. Returns
 * null if every machine has this path.
 */
export function hostPath(path: string): string | null {
  const parts: string[] = [];
  for (const part of path.split("/")) {
    if (part === "..") parts.pop();
    else if (part !== "" && part !== ".") parts.push(part);
  }
  const normal = `/${parts.join("/")}`;
  return PATHS_OF_EVERY_MACHINE.test(normal) ? null : normal;
}

export const VOLUMES: TableDescriptor<string, VolumeRecord> = {
  name: "volumes",
  keyOf: ({ name, slot }) => volumeKey(name, slot),
  format: plainRows<VolumeRecord>(volumeRecordSchema),
  hashedText: JSON.stringify,
};

/** Returns the key of a record. Slots are numbers, so the last dot always ends the name. */
export function volumeKey(name: string, slot: number): string {
  return `${name}.${slot}`;
}

/**
 * Returns the record that says where a mount's data is, or undefined if the data does not exist
 * yet. If a task only reads a volume and has no data of its own, it reads the first replica's data.
 * Relative paths also use the first replica's data. `find` looks up a record by key.
 */
export function recordOf<Found>(
  find: (key: string) => Found | undefined,
  { name, readOnly, isRelative, isCommon }: DataMount,
  slot: number,
): Found | undefined {
  // A record from before `replicas: share` must not keep a replica apart.
  if (isCommon && !isRelative) return find(volumeKey(name, 1));
  return (
    find(volumeKey(name, slot)) ?? (readOnly || isRelative ? find(volumeKey(name, 1)) : undefined)
  );
}

/** Returns the records of all data of a task's slot. */
export function recordsOfTask(
  find: (key: string) => VolumeRecord | undefined,
  { job, spec, slot }: Task,
): readonly VolumeRecord[] {
  const mounted = dataMounts(job, spec).flatMap((mount) => recordOf(find, mount, slot) ?? []);
  return mounted.concat(find(volumeKey(anonymousName(job, spec.name), slot)) ?? []);
}

/** Returns the names of all data that the services of a job use. */
export const dataNames: (job: JobSpec) => ReadonlySet<string> = oncePer(
  ({ name: job, services }) =>
    new Set(services.flatMap((service) => dataMounts(job, service).map(({ name }) => name))),
);

/** The same, and the names that the anonymous volumes of its services would have. */
export function allDataNames(job: JobSpec): ReadonlySet<string> {
  return new Set([
    ...dataNames(job),
    ...job.services.map(({ name }) => anonymousName(job.name, name)),
  ]);
}

/** Returns the volumes and paths of its node that a task writes to, unless they are `shared`. */
export function writtenData({
  job,
  volumes,
}: {
  readonly job: string;
  readonly volumes: readonly VolumeSpec[];
}): readonly string[] {
  return volumes.flatMap((volume) => {
    if (volume.kind !== "named" && volume.kind !== "bind") return [];
    if (volume.readOnly || volume.shared) return [];
    return volume.kind === "named"
      ? engineVolumeName(job, volume)
      : (hostPath(volume.source) ?? []);
  });
}
