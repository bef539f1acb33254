import { mirrorPath, mirrorVolume } from "../../state/data/mirror-sets.ts";
import type { VolumeSpec } from "../../state/spec.ts";
import { isSeeded } from "../../state/tasks/seeds.ts";
import { engineVolumeName, hostPath } from "../../state/tasks/volume.ts";
import type { ContainerSpec } from "../engine.ts";

type Named = Extract<VolumeSpec, { kind: "named" }>;

/** A volume of the engine that binds its folder in a set. The engine fills it from the image. */
export function boundVolume(
  set: string,
  name: string,
): Pick<Named, "driver"> & { engineName: string } {
  const options = { type: "none", o: "bind", device: mirrorPath(set, name) };
  return { engineName: mirrorVolume(set, name), driver: { name: "local", options } };
}

export function setOfTarget(
  { mirrored }: Pick<ContainerSpec, "mirrored">,
  target: string | null,
): string | undefined {
  return mirrored?.find((each) => each.target === target)?.set;
}

/** Returns where the node has a path that the container mounts, or a path around such a mount. */
export function pathOnNode(container: ContainerSpec, path: string): string {
  const [set] = container.volumes.flatMap((mount) =>
    mount.kind === "bind" && isSeeded(hostPath(mount.source) ?? "", { path })
      ? (setOfTarget(container, mount.target) ?? [])
      : [],
  );
  return set === undefined ? path : mirrorPath(set, path);
}

/**
 * Returns the container as its driver creates it, with the mirrored mounts in their sets. The
 * driver does the same for anonymous volumes, because only it knows those of the image.
 */
export function inMirrorSets(container: ContainerSpec): ContainerSpec {
  const { job, mirrored, seeds, edits } = container;
  if (mirrored === undefined) return container;
  const moved = new Set<string>();
  const volumes = container.volumes.map((mount): VolumeSpec => {
    const set = setOfTarget(container, mount.target);
    if (set !== undefined && mount.kind === "bind")
      return { ...mount, source: mirrorPath(set, hostPath(mount.source) ?? mount.source) };
    if (set === undefined || mount.kind !== "named") return mount;
    const [{ isExternal: _isExternal, ...own }, name] = [mount, engineVolumeName(job, mount)];
    moved.add(name);
    return { ...own, ...boundVolume(set, name) };
  });
  const inSet = (path: string): string => pathOnNode(container, path);
  return {
    ...container,
    volumes,
    usedVolumes: container.usedVolumes.filter((name) => !moved.has(name)),
    ...(setOfTarget(container, null) !== undefined && { usedAnonymous: undefined }),
    ...(seeds && { seeds: seeds.map((seed) => ({ ...seed, path: inSet(seed.path) })) }),
    ...(edits && {
      edits: edits.map(({ later, ...edit }) => ({
        ...edit,
        path: inSet(edit.path),
        ...(later && {
          later: later.map((each) => ({
            ...each,
            sources: each.sources.map((it) => inSet(edit.path) + it.slice(edit.path.length)),
          })),
        }),
      })),
    }),
  };
}
