import { referencesOf } from "../schemas/services/sidecar.ts";
import type { ServiceSpec } from "../spec.ts";
import { dataHome, hostPath } from "../tasks/volume.ts";
import type { Job } from "./job.ts";
import { ownerOf } from "../services/owner.ts";

/*
 * Keeps the folders of the grant `site` inside the job's home. An engine follows the links in a
 * mount's source whenever it starts a container or copies its files. A task cannot replace the
 * folder that it mounts, but it can replace all below it. So two rules must hold together:
 *
 * 1. While a task may use a folder, no task of the job mounts one above it. `nestedPaths` finds
 *    such folders, and the grant does not cover them.
 * 2. No link from an earlier time is on the way. The node checks that for a confined task, in
 *    runtime/data/confined.ts. Because of rule 1, no task can change what it has checked.
 *
 * A job is confined once such a token has given it a new path. Until then, an admin has chosen all
 * its paths, and may have made them links.
 */

type Confinement = NonNullable<Job["confinement"]>;

/** The paths in the job's home that a service mounts or fills, without `.` and double slashes. */
export function homePaths(
  job: string,
  { volumes, seeds = [] }: Pick<ServiceSpec, "volumes" | "seeds">,
): readonly string[] {
  const mounted = volumes.flatMap((each) => {
    if (each.kind === "bind") return each.source;
    return (each.kind === "named" && each.driver?.options["device"]) || [];
  });
  return [...mounted, ...seeds.map(({ path }) => path)].flatMap(
    (path) => asHomePath(job, path) ?? [],
  );
}

/** Returns the plain form of a path, or null if it is not in the job's home. */
export function asHomePath(job: string, given: string): string | null {
  const path = hostPath(given);
  return path !== null && `${path}/`.startsWith(`${dataHome(job)}/`) ? path : null;
}

/** Maps each path of these services that lies in another one, or around it, to such a path. */
export function nestedPaths(
  job: string,
  services: readonly ServiceSpec[],
): ReadonlyMap<string, string> {
  const paths = new Set(services.flatMap((service) => homePaths(job, service)));
  const nested = new Map<string, string>();
  for (const path of paths) {
    for (const { index } of path.matchAll(/\//g)) {
      const above = path.slice(0, index);
      if (paths.has(above)) nested.set(path, above).set(above, path);
    }
  }
  return nested;
}

/** A path is no longer trusted once the job has a folder around it. */
export function narrowed({ name, spec }: Job, { trusted }: Confinement): Confinement {
  const paths = spec.services.flatMap((service) => homePaths(name, service));
  return { trusted: trusted.filter((own) => !paths.some((path) => own.startsWith(`${path}/`))) };
}

/** What the node must check for a task of this job, if anything. */
export function confinementOf(
  job: Job | undefined,
  service: ServiceSpec,
): (Confinement & { readonly isApart: boolean }) | undefined {
  if (job?.confinement === undefined) return undefined;
  const owner = ownerOf(job.name, service);
  const borrows = referencesOf(service.options).some(({ option }) => option === "volumesFrom");
  if (!borrows && homePaths(owner, service).length === 0) return undefined;
  // The grant permits no nested paths, so these come from an admin or from `host-path`.
  return { ...job.confinement, isApart: nestedPaths(owner, job.spec.services).size === 0 };
}
