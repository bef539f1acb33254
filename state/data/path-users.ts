import { foundPathsOf, pathMounts } from "../jobs/host-paths.ts";
import type { Job } from "../jobs/job.ts";
import type { NodeId } from "../ids.ts";
import { nameOfVolume, nodeOfVolume } from "../indexes.ts";
import type { ServiceSpec } from "../spec.ts";
import { isLive } from "../tasks/task.ts";
import { pathName, type VolumeRecord } from "../tasks/volume.ts";
import { type Dataset, datasetOf } from "./dataset.ts";
import { parentsOf } from "./groups.ts";
import { isHostFolder, pathOf, settingsOf, usesOf } from "./protection.ts";
import type { DataState } from "./records.ts";
import { predates } from "../replay-rules.ts";

/* Each job has its own record of a path, so only the paths show which jobs use the same files. */

/** Returns the dataset of the record, and those of other jobs that share its paths. */
export function movedWith(state: DataState, first: VolumeRecord): readonly VolumeRecord[] {
  const records = new Set(datasetOf(state, first).records);
  for (const record of records)
    for (const other of sharersOf(state, record))
      if (!records.has(other))
        for (const each of datasetOf(state, other).records) records.add(each);
  return [...records];
}

function sharersOf(state: DataState, record: VolumeRecord): readonly VolumeRecord[] {
  if (pathOf(record) === null) return [];
  return state.volumes
    .where(nodeOfVolume, record.node)
    .filter((other) => carries(state, record, other) || carries(state, other, record))
    .filter((other) => usesOf(state, other).length > 0);
}

/**
 * Whether `outer` is data, and has the files of another job's `inner`. So neither a monitor that
 * mounts a folder further up nor a common /var/log ties two jobs together.
 */
export function carries(state: DataState, outer: VolumeRecord, inner: VolumeRecord): boolean {
  if (predates(state.featureLevel, "shared-paths") || !hasFilesOf(outer, inner)) return false;
  if ((!outer.isUsed && outer.cause === undefined) || isHostFolder(state, outer)) return false;
  // These two settings are how a file says that a path holds no data.
  const settings = settingsOf(state, outer);
  return (
    settings.length === 0 || settings.some((each) => each.copies !== 0 || each.backup !== false)
  );
}

/** Whether the path of another job's `inner` is that of `outer`, or lies inside it. */
export function hasFilesOf(outer: VolumeRecord, inner: VolumeRecord): boolean {
  const [above, path] = [pathOf(outer), pathOf(inner)];
  return outer.job !== inner.job && above !== null && path !== null && isWithin(path, above);
}

/** Returns the paths among the records of a move that go along only if the user names them. */
export function pathsToName(
  state: DataState,
  records: readonly VolumeRecord[],
): readonly VolumeRecord[] {
  return records.filter(
    (each) => isHostFolder(state, each) && !records.some((outer) => carries(state, outer, each)),
  );
}

export interface PathUser extends Pick<Dataset["services"][number], "job" | "service"> {
  readonly path: string;
  /** Set if it ties the service to the node. */
  readonly record: VolumeRecord | undefined;
}

/** Returns the services that have their files on the node in this folder, or inside it. */
export function usersOfPath(state: DataState, folder: string, node: NodeId): readonly PathUser[] {
  return state.jobs.where(foldersOfJob, folder).flatMap((job) => {
    const uses = job.spec.services.flatMap((service) =>
      pathMounts(service).flatMap(({ path }) => (isWithin(path, folder) ? { service, path } : [])),
    );
    return uses.flatMap(({ service, path }) => {
      const records = state.volumes.where(nameOfVolume, pathName(job.name, path));
      const record = records.find((each) => each.node === node);
      // A service that has never run goes to the other users of its path, or else to its files.
      const near = [[service], uses.map((use) => use.service)].map((some) =>
        some.flatMap((each) => lastNodes(state, job, each)),
      );
      const found = foundPathsOf(job, [service]).find((each) => each.path === path)?.nodes ?? [];
      const nodes = [records.map((each) => each.node), ...near, found].find(
        (all) => all.length > 0,
      );
      return !job.removing && nodes?.includes(node) ? { job, service, path, record } : [];
    });
  });
}

/** Returns where each slot runs, or has last run. */
function lastNodes(state: DataState, job: Job, { name }: ServiceSpec): readonly NodeId[] {
  const slots = [...(state.slotsOfJob(job.name).get(name)?.values() ?? [])];
  return slots.flatMap((tasks) => {
    const placed = tasks.filter(({ node }) => node !== null);
    return (placed.findLast(isLive) ?? placed.at(-1))?.node ?? [];
  });
}

function foldersOfJob({ spec }: Job): readonly string[] {
  const paths = spec.services.flatMap(pathMounts).map(({ path }) => path);
  return [...new Set(paths.flatMap((path) => [path, ...parentsOf(path)]))];
}

function isWithin(path: string, folder: string): boolean {
  return `${path}/`.startsWith(`${folder}/`);
}
