import { isOnOneNode, networksOf } from "../overlay/networks.ts";
import type { JobSpec, ServiceSpec, VolumeSpec } from "../spec.ts";
import {
  dataMounts,
  type DataMount,
  engineVolumeName,
  hostPath,
  isSharedByReplicas,
} from "../tasks/volume.ts";
import { isGlobal } from "../services/slots.ts";
import { primariesOf } from "../schemas/services/sidecar.ts";
import { asksForMirror } from "./protection.ts";

/**
 * Services of one job that use the same data: the same volume, or a path of the machine that one of
 * them writes. Their tasks with the same slot number must run on the same node. Otherwise a web
 * server, for example, would not see the files that another service writes for it.
 *
 * A sidecar and its primary are in one group too, so that the primary goes to the sidecar's data.
 */
export interface DataGroup {
  readonly services: readonly ServiceSpec[];
  /** The mounts of all services in the group. */
  readonly mounts: readonly GroupMount[];
  /**
   * How many slots have their own data: the highest replica count among the services that write.
   */
  readonly slots: number;
  /** Whether all tasks must share a node, because they have a network with its own addresses. */
  readonly isOnOneNode: boolean;
}

/** A mount, with the replica count of its service. */
export interface GroupMount extends DataMount {
  readonly replicas: number;
}

/** Returns the group of each service that uses data. Other services have no group. */
export function dataGroups(job: JobSpec): ReadonlyMap<string, DataGroup> {
  const groups = new Map<string, DataGroup>();
  for (const services of connected(sharedKeys(job))) {
    const mounts = services.flatMap((service) => groupMounts(job.name, service));
    const apart = services.filter(({ volumes }) => !volumes.some(isSharedByReplicas));
    const slots = Math.max(
      1,
      ...apart
        .flatMap((service) => groupMounts(job.name, service))
        .map(({ readOnly, replicas }) => (readOnly ? 0 : replicas)),
    );
    const isTied = services.flatMap(networksOf).some(isOnOneNode);
    for (const { name } of services)
      groups.set(name, { services, mounts, slots, isOnOneNode: isTied });
  }
  // A global service joins no group, because its slots are not those of the others.
  for (const service of job.services.filter(isGlobal)) {
    const mounts = groupMounts(job.name, service);
    if (mounts.length > 0)
      groups.set(service.name, { services: [service], mounts, slots: 1, isOnOneNode: false });
  }
  return groups;
}

/** Returns the groups of services that have a key in common, directly or through others. */
export function connected(
  keys: ReadonlyMap<ServiceSpec, readonly string[]>,
): readonly (readonly ServiceSpec[])[] {
  const byKey = new Map<string, Set<ServiceSpec>>();
  for (const [service, own] of keys) {
    // Merge all groups that this service connects.
    const members = new Set([service]);
    for (const key of own) for (const member of byKey.get(key) ?? []) members.add(member);
    for (const member of members) {
      for (const key of keys.get(member) ?? []) byKey.set(key, members);
    }
  }
  return [...new Set(byKey.values())].map((members) => Array.from(members));
}

function groupMounts(job: string, service: ServiceSpec): readonly GroupMount[] {
  const { replicas } = service;
  return dataMounts(job, service).map((mount) => Object.assign({ replicas }, mount));
}

/**
 * Returns the services with each writer of a volume before its readers. A reader that is placed
 * before its slot has data would read that of the first replica.
 */
export function writersFirst({ name: job, services }: JobSpec): readonly ServiceSpec[] {
  if (!services.some(({ replicas, volumes }) => replicas > 1 && volumes.length > 0))
    return services;
  const writers = new Map<string, ServiceSpec[]>();
  for (const service of services) {
    for (const { name, readOnly } of dataMounts(job, service))
      if (!readOnly) writers.set(name, [...(writers.get(name) ?? []), service]);
  }
  const seen = new Set<ServiceSpec>();
  const after = (service: ServiceSpec): readonly ServiceSpec[] => {
    if (seen.has(service)) return [];
    seen.add(service);
    const read = dataMounts(job, service).filter(({ readOnly }) => readOnly);
    return [...read.flatMap(({ name }) => writers.get(name) ?? []).flatMap(after), service];
  };
  return services.flatMap(after);
}

/** Returns keys for each service that uses data. Services that share data have a key in common. */
export function sharedKeys({
  name: job,
  services,
}: JobSpec): ReadonlyMap<ServiceSpec, readonly string[]> {
  const written = new Set(services.flatMap((service) => service.volumes.flatMap(writtenPath)));
  const keysOf = (volume: VolumeSpec): readonly string[] => {
    if ((volume.kind !== "named" && volume.kind !== "bind") || volume.shared) return [];
    if (volume.kind === "named") return [engineVolumeName(job, volume)];
    const path = hostPath(volume.source);
    if (path === null) return [];
    return [path, ...parentsOf(path)].filter((folder) => written.has(folder));
  };
  const primaries = new Set(services.flatMap(({ options }) => primariesOf(options)));
  const containersOf = ({ name, options }: ServiceSpec): readonly string[] =>
    [...primariesOf(options), ...(primaries.has(name) ? [name] : [])].map(
      (each) => `service:${each}`,
    );
  const keys = services.map(
    (service) =>
      [
        service,
        [
          ...service.volumes.flatMap(keysOf),
          ...containersOf(service),
          ...bridgesOf(service),
          ...mirrorSetOf(service),
        ],
      ] as const,
  );
  return new Map(keys.filter(([service, own]) => own.length > 0 && !isGlobal(service)));
}

/** All mirrored data of a job is in one file system. */
function mirrorSetOf(service: ServiceSpec): readonly string[] {
  const isData = (mount: VolumeSpec): boolean =>
    dataMounts("", { ...service, volumes: [mount] }).length > 0;
  return service.volumes.some((it) => asksForMirror(service, it) && isData(it)) ? ["mirror:"] : [];
}

function bridgesOf(service: ServiceSpec): readonly string[] {
  return networksOf(service).flatMap((each) => (isOnOneNode(each) ? `network:${each.name}` : []));
}

function writtenPath(volume: VolumeSpec): readonly string[] {
  if (volume.kind !== "bind" || volume.shared) return [];
  // A relative path is on one node only, even if no task writes to it.
  if (volume.readOnly && volume.relative === undefined) return [];
  const path = hostPath(volume.source);
  return path === null ? [] : [path];
}

/** The folders that contain a path, the nearest first. */
export function parentsOf(path: string): readonly string[] {
  const parts = path.split("/");
  return parts.slice(1, -1).map((_, i) => parts.slice(0, parts.length - 1 - i).join("/"));
}
