import { ownerOf } from "../services/owner.ts";
import type { ServiceSpec } from "../spec.ts";
import type { Task } from "./task.ts";
import { isInHome, pathName, type VolumeRecord, volumeKey } from "./volume.ts";

export type Seed = NonNullable<ServiceSpec["seeds"]>[number];

/** Whether `path` is the seed's path, or lies in it. */
export function isSeeded(path: string, seed: Pick<Seed, "path">): boolean {
  return `${path}/`.startsWith(`${seed.path}/`);
}

/** Whether a name inside a seed's path is one of `spared`, or lies in one. `.` is that path. */
export function isSpared(name: string, spared: ReadonlySet<string>): boolean {
  const parts = name.split("/");
  return spared.has(".") || parts.some((_, i) => spared.has(parts.slice(0, i + 1).join("/")));
}

export const CONFLICT_HINT =
  "No file was changed. To keep the node's version, copy it into your folder with `orch cp`. To replace it, also with a file that merges both versions, run this again with --overwrite. If the path holds data that your files must not change, give its mount `x-orch: {copy: none}`.";

/** The paths that are mounted of the seed's path. */
export function sourcesIn(
  seed: Seed,
  { volumes }: Pick<ServiceSpec, "volumes">,
): readonly string[] {
  return volumes.flatMap((each) =>
    each.kind === "bind" && isSeeded(each.source, seed) ? each.source : [],
  );
}

/**
 * Returns the seeds in the home whose path no task has used yet. Later, a missing path means that a
 * disk is not mounted, and a new copy would hide that. `find` looks up a record by key.
 */
export function dueSeeds(
  { job, spec }: Pick<Task, "job" | "spec">,
  find: (key: string) => Pick<VolumeRecord, "isUsed"> | undefined,
): readonly Seed[] {
  const owner = ownerOf(job, spec);
  const isUsed = (path: string): boolean =>
    find(volumeKey(pathName(owner, path), 1))?.isUsed === true;
  return (spec.seeds ?? []).filter((seed) => {
    const own = sourcesIn(seed, spec);
    const isHomed = isInHome(owner, pathName(owner, seed.path));
    return isHomed && own.length > 0 && ![seed.path, ...own].some(isUsed);
  });
}

/**
 * Returns the services that were deployed with other files for the seed's path after `service` got
 * its own, as with --only. `versions` are those of the job, the oldest first.
 */
export function laterUsers(
  service: string,
  seed: Seed,
  versions: readonly { readonly services: readonly ServiceSpec[] }[],
): readonly { service: string; edition: string | null; sources: string[] }[] {
  const seedIn = (spec: ServiceSpec | undefined): Seed | undefined =>
    spec?.seeds?.find(({ path }) => path === seed.path);
  /** The last version without these files, and then the first one with them. */
  const rankOf = (name: string, { fingerprint }: Seed): number => {
    const has = versions.map(
      ({ services }) =>
        seedIn(services.find((each) => each.name === name))?.fingerprint === fingerprint,
    );
    return has.lastIndexOf(false) * versions.length + has.indexOf(true);
  };
  const rank = rankOf(service, seed);
  return (versions.at(-1)?.services ?? []).flatMap((other) => {
    const its = seedIn(other);
    if (its === undefined || other.name === service || its.fingerprint === seed.fingerprint)
      return [];
    // If the history does not show the order, neither service replaces the files of the other.
    if (rankOf(other.name, its) < rank) return [];
    const sources = [...sourcesIn(seed, other)];
    return { service: other.name, edition: its.edition ?? null, sources };
  });
}
