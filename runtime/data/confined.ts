import { readlink } from "node:fs/promises";
import { dirname, isAbsolute } from "node:path";
import { fault, OrchError } from "../../lib/errors.ts";
import { asHomePath, homePaths } from "../../state/jobs/home.ts";
import { dataHome } from "../../state/tasks/volume.ts";
import type { MountingContainer } from "../docker/data/data-engine.ts";
import type { ContainerSpec } from "../engine.ts";
import type { Assignment } from "../worker/checkpoint.ts";
import { engineOf } from "./engine.ts";
import { isWithin, withoutLinks } from "./paths.ts";
import { statOrNull } from "./tools.ts";
import type { DataHost } from "./work.ts";
import { usualPath } from "../../state/data/mirror-sets.ts";
import { inMirrorSets } from "../worker/mirrored-mounts.ts";

type Assigned = Pick<Assignment, "task" | "desired"> & {
  readonly container: Pick<ContainerSpec, "job" | "volumes" | "seeds">;
};

/**
 * Throws OrchError unless each of the container's paths in its home stays there. This is rule 2 of
 * state/jobs/home.ts. The home itself may be a link, because only an admin can make that one.
 */
export async function requireConfined(
  host: DataHost,
  container: ContainerSpec,
  assignments: readonly Assigned[],
): Promise<void> {
  const { job, task, slot, confinement } = container;
  const engine = host.docker() === null ? null : await engineOf(host);
  // Only the engine knows what `volumes_from` has added.
  const sources = (await engine?.sourcesOf(task)) ?? [];
  const paths = new Set([
    ...homePaths(job, container),
    ...sources.flatMap((source) => asHomePath(job, usualPath(source)) ?? []),
  ]);
  if (confinement?.isApart === true) {
    const rival = rivalOf(container, paths, assignments, (await engine?.containers()) ?? []);
    if (rival !== undefined) {
      const message = `Another task still mounts ${rival}, which overlaps a folder of ${slot}`;
      throw new OrchError(fault("conflict", message, "", { task }));
    }
  }
  // The tasks of a mirrored job change the paths in its set, and not those in the usual home.
  const inSets = [
    ...inMirrorSets(container).volumes.flatMap((it) => ("source" in it ? it.source : [])),
    ...sources,
  ].filter((source) => source !== usualPath(source) && paths.has(usualPath(source)));
  for (const real of [...paths, ...inSets]) {
    const path = usualPath(real);
    for (let step = real; usualPath(step) !== dataHome(job); step = dirname(step)) {
      if ((await statOrNull(step))?.isSymbolicLink() !== true) continue;
      if (confinement?.trusted.includes(path) && (await leavesHome(step, job))) continue;
      const message = `${slot} cannot mount ${path}, because ${step} is a symbolic link`;
      const hint =
        "A job of a token with the grant site follows no link in its home. Mount another folder, or remove the link.";
      throw new OrchError(fault("engine-refused", message, hint, { task }));
    }
  }
}

/** A task could replace the target of a link that stays in the home. */
async function leavesHome(link: string, job: string): Promise<boolean> {
  const [target, home] = [await readlink(link), dataHome(job)];
  const homes = [home, await withoutLinks(home)];
  return isAbsolute(target) && !homes.some((each) => isWithin(target, each));
}

/**
 * Returns a path in or around one of `paths` that another task uses, or is about to. Rule 1 misses
 * lost tasks that still run, and versions that the cluster brings back by itself.
 */
export function rivalOf(
  { job, task }: Pick<ContainerSpec, "job" | "task">,
  paths: ReadonlySet<string>,
  assignments: readonly Assigned[],
  running: readonly Pick<MountingContainer, "task" | "mounts">[],
): string | undefined {
  const others = assignments.filter((each) => each.task !== task);
  // Only an admin can give another job a path in this home.
  const foreign = others.filter((each) => each.container.job !== job).map((each) => each.task);
  const wanted = others
    .filter(({ container, desired }) => container.job === job && desired === "running")
    .flatMap(({ container }) => homePaths(job, container));
  const mounted = running
    .filter((each) => each.task !== null && !foreign.some((id) => id === each.task))
    .flatMap(({ mounts }) =>
      mounts.flatMap(({ source }) => asHomePath(job, usualPath(source)) ?? []),
    );
  return [...wanted, ...mounted].find((other) =>
    [...paths].some((path) => path.startsWith(`${other}/`) || other.startsWith(`${path}/`)),
  );
}
