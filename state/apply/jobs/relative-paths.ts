import { type Fault, fault } from "../../../lib/errors.ts";
import type { NodeId } from "../../ids.ts";
import type { NodeRecord } from "../../nodes/node-record.ts";
import type { JobSpec, ServiceSpec, VolumeSpec } from "../../spec.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import {
  dataMounts,
  dataNames,
  engineKey,
  isInHome,
  pathName,
  type VolumeRecord,
  volumeKey,
} from "../../tasks/volume.ts";
import { isChosen } from "../../services/chosen.ts";
import { chosenServices } from "./only.ts";
import { newRecord } from "../data/volumes.ts";
import { predates } from "../../replay-rules.ts";

/** A job in which each relative path is tied to the node that has its files. */
interface SettledJob {
  readonly spec: JobSpec;
  /** The records for the paths that are new. */
  readonly records: readonly VolumeRecord[];
}

/** The location of a relative path in the job's current version. */
interface Earlier {
  readonly source: string;
  readonly record: VolumeRecord;
}

/**
 * Decides where the relative paths of a submitted job are. A new path is on the node `submitterId`,
 * unless it is in the job's `dataHome`. A known path keeps its node and its folder if the job now
 * comes from another machine. Changes nothing. Returns a fault if the service of a new path could
 * not run where the path is. With `only`, the result has the chosen services. The others only show
 * which paths are known.
 */
export function settlePaths(
  tables: Tables,
  whole: JobSpec,
  submitterId: NodeId | undefined,
  change: Change,
  only?: readonly string[],
): SettledJob | Fault {
  const submitted = chosenServices(whole, only);
  if (!hasRelativePaths(submitted)) return { spec: submitted, records: [] };
  const job = submitted.name;
  const submitter = submitterId === undefined ? undefined : tables.nodes.rows.get(submitterId);
  const nearSubmitter = (record: VolumeRecord): NodeRecord | undefined => {
    const node = tables.nodes.rows.get(record.node);
    return node && submitter && engineKey(node) === engineKey(submitter) ? node : undefined;
  };
  const old = tables.jobs.rows.get(job)?.spec;
  const earlier = earlierPaths(tables, old, whole, only);
  const keep = (volume: VolumeSpec): VolumeSpec => {
    if (!isRelative(volume)) return volume;
    const before = earlier.get(pathName(job, volume.source));
    if (before === undefined) return volume;
    const isHere = before.record.mirrorSet === undefined && nearSubmitter(before.record);
    return isHere ? volume : { ...volume, source: before.source };
  };
  const services = submitted.services.map((each) => ({ ...each, volumes: each.volumes.map(keep) }));
  const records = new Map<string, VolumeRecord>();
  const find = ({ name }: { readonly name: string }): VolumeRecord | undefined =>
    records.get(name) ?? tables.volumes.rows.get(volumeKey(name, 1));
  for (const service of services) {
    const mounts = dataMounts(job, service);
    const other = mounts.map(find).find((record) => record !== undefined);
    const node = other === undefined ? submitter : nearSubmitter(other);
    for (const { name } of mounts.filter((each) => each.isRelative && find(each) === undefined)) {
      // No node has such a folder yet, so the scheduler may choose one.
      if (!predates(tables.cluster.featureLevel, "home-paths") && isInHome(job, name)) continue;
      // The user has told the cluster to forget where this path is, so the scheduler may choose a
      // node.
      if (node === undefined && old !== undefined && dataNames(old).has(name)) continue;
      if (node === undefined) return unreachablePath(job, service, name, other);
      // If the project is in another folder now, its data must have moved with it.
      const isUsed = earlier.get(name)?.record.isUsed ?? false;
      const record = newRecord({ name, slot: 1, job }, node, change);
      records.set(name, { ...record, isUsed, cause: "relative" });
    }
  }
  return { spec: { ...submitted, services }, records: [...records.values()] };
}

/** Whether the job has data that must stay where `orch run` is called. */
export function hasRelativePaths({ name, services }: JobSpec): boolean {
  return services.some((service) => dataMounts(name, service).some((mount) => mount.isRelative));
}

type Bind = Extract<VolumeSpec, { kind: "bind" }>;

function isRelative(volume: VolumeSpec): volume is Bind & { readonly relative: string } {
  return volume.kind === "bind" && volume.relative !== undefined && !volume.shared;
}

/**
 * Returns the earlier location of each relative path of `next`, keyed by the new name of its data.
 */
function earlierPaths(
  tables: Tables,
  old: JobSpec | undefined,
  next: JobSpec,
  only: readonly string[] | undefined,
): ReadonlyMap<string, Earlier> {
  const names = new Set(next.services.map(({ name }) => name));
  const known = new Map(
    old?.services.map((service) => [service.name, service.volumes.filter(isRelative)]),
  );
  // A service may have been renamed, so also try the paths of services that are gone. Ignore the
  // other services, because included files can use the same relative path for different folders.
  const isGone = (name: string): boolean =>
    !names.has(name) && (tables.cluster.featureLevel < 5 ? !only : isChosen(only, name));
  const left = [...known].flatMap(([name, paths]) => (isGone(name) ? paths : []));
  const found = new Map<string, Earlier>();
  for (const service of next.services) {
    for (const { relative, target, source } of service.volumes.filter(isRelative)) {
      const alike = (known.get(service.name) ?? left).filter((each) => each.relative === relative);
      const before = alike.find((each) => each.target === target) ?? alike[0];
      if (before === undefined) continue;
      const record = tables.volumes.rows.get(volumeKey(pathName(next.name, before.source), 1));
      if (record !== undefined)
        found.set(pathName(next.name, source), { source: before.source, record });
    }
  }
  return found;
}

function unreachablePath(
  job: string,
  { name: service }: ServiceSpec,
  volume: string,
  other: VolumeRecord | undefined,
): Fault {
  const start = `Service "${service}" has a relative path (${volume}) that stays on your machine`;
  const but =
    other === undefined
      ? "the node that you talk to is on another machine"
      : `its volume ${other.name} is on ${other.nodeName}`;
  const hint = `Call \`orch run\` on ${other?.nodeName ?? "the node that has the data"}, or use a named volume. A small file or folder travels with the job if you mount it with \`:ro\`.`;
  return fault("conflict", `${start}, but ${but}`, hint, { job, service, volume });
}
