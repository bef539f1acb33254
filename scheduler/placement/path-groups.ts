import { type PathMount, pathMounts } from "../../state/jobs/host-paths.ts";
import type { Job } from "../../state/jobs/job.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { connected, parentsOf, sharedKeys } from "../../state/data/groups.ts";

/* Finds the services of a job that see each other's files only if they run on the same node. */

/** A path of a service, and another service that writes to it, above it or below it. */
interface Overlap {
  readonly mount: PathMount;
  readonly writer: ServiceSpec;
  readonly written: string;
}

/**
 * Returns the services that each service should run with. Such a group has whole data groups, and
 * also the services that mount a folder above what others write.
 */
export function pathGroups(job: Job): ReadonlyMap<string, readonly ServiceSpec[]> {
  const { services } = job.spec;
  const mounts = new Map(services.map((service) => [service, localMounts(job, service)]));
  const all = [...mounts.values()].flat();
  if (all.length === 0) return new Map();
  const changing = new Set(all.flatMap(({ path, isWritten }) => (isWritten ? lineOf(path) : [])));
  const folders = new Set(all.map(({ path }) => path).filter((path) => changing.has(path)));
  const ofData = sharedKeys(job.spec);
  const keysOf = (service: ServiceSpec): readonly string[] => [
    ...(ofData.get(service) ?? []),
    ...(mounts.get(service) ?? []).flatMap(({ path }) =>
      lineOf(path).filter((each) => folders.has(each)),
    ),
    `self:${service.name}`,
  ];
  const groups = connected(new Map(services.map((service) => [service, keysOf(service)])));
  return new Map(
    groups
      .filter((group) => group.some((service) => mounts.get(service)?.length !== 0))
      .flatMap((group) => group.map(({ name }) => [name, group] as const)),
  );
}

/** Returns where other services of the job write to the paths of this service. */
export function overlapsOf(job: Job, service: ServiceSpec): readonly Overlap[] {
  const own = localMounts(job, service);
  if (own.length === 0) return [];
  const writers = job.spec.services.filter(({ name }) => name !== service.name);
  return writers.flatMap((writer) =>
    localMounts(job, writer).flatMap(({ path: written, isWritten }) =>
      own
        .filter(({ path }) => isWritten && (isWithin(path, written) || isWithin(written, path)))
        .map((mount) => ({ mount, writer, written })),
    ),
  );
}

/** Leaves out the paths that all nodes reach through a network file system. */
function localMounts({ foundPaths = [] }: Job, service: ServiceSpec): readonly PathMount[] {
  return pathMounts(service).filter(
    (mount) => !foundPaths.some(({ path, kind }) => kind === "shared" && path === mount.path),
  );
}

function lineOf(path: string): readonly string[] {
  return [path, ...parentsOf(path)];
}

function isWithin(path: string, folder: string): boolean {
  return `${path}/`.startsWith(`${folder}/`);
}
