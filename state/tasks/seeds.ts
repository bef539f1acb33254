import { ownerOf } from "../services/owner.ts";
import type { ServiceSpec } from "../spec.ts";
import type { Task } from "./task.ts";
import { pathName, type VolumeRecord, volumeKey } from "./volume.ts";

export type Seed = NonNullable<ServiceSpec["seeds"]>[number];

/** Whether `path` is the seed's path, or lies in it. */
export function isSeeded(path: string, seed: Pick<Seed, "path">): boolean {
  return `${path}/`.startsWith(`${seed.path}/`);
}

/**
 * Returns the seeds whose path no task has used yet. Later, a missing path means that a disk is not
 * mounted, and a new copy would hide that. `find` looks up a record by key.
 */
export function dueSeeds(
  { job, spec }: Pick<Task, "job" | "spec">,
  find: (key: string) => Pick<VolumeRecord, "isUsed"> | undefined,
): readonly Seed[] {
  const sources = spec.volumes.flatMap((volume) => (volume.kind === "bind" ? volume.source : []));
  const isUsed = (path: string): boolean =>
    find(volumeKey(pathName(ownerOf(job, spec), path), 1))?.isUsed === true;
  return (spec.seeds ?? []).filter((seed) => {
    const own = sources.filter((source) => isSeeded(source, seed));
    return own.length > 0 && ![seed.path, ...own].some(isUsed);
  });
}
