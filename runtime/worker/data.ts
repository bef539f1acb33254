import { engineVolumeName, writtenData } from "../../state/tasks/volume.ts";
import type { ContainerSpec } from "../engine.ts";

/**
 * Returns the container of a task that has run before, changed so that its data must already exist.
 * The manager requires this only for the data of earlier tasks.
 */
export function requiringData(container: ContainerSpec): ContainerSpec {
  const usedVolumes = container.volumes.flatMap((volume) =>
    volume.kind === "named" && !volume.shared ? engineVolumeName(container.job, volume) : [],
  );
  return { ...container, usedVolumes, newMounts: [] };
}

/** Whether two containers of one node write to the same volume or path, unless it is `shared`. */
export function writeSameData(a: ContainerSpec, b: ContainerSpec): boolean {
  const written = writtenData(a);
  return written.length > 0 && writtenData(b).some((name) => written.includes(name));
}
