import { mkdir } from "node:fs/promises";
import { dirname } from "node:path";
import { fault, OrchError } from "../../lib/errors.ts";
import { mirrorPath, mirrorRoot } from "../../state/data/mirror-sets.ts";
import { engineVolumeName, hostPath } from "../../state/tasks/volume.ts";
import { statOrNull } from "../data/tools.ts";
import type { ContainerSpec } from "../engine.ts";
import { setOfTarget } from "../worker/mirrored-mounts.ts";

/**
 * Makes the folders of a container's new mirrored volumes. Throws OrchError if one that has had data
 * is gone, or if a task has put a link on the way to a path, which the engine would follow as root.
 */
export async function provideFolders(container: ContainerSpec): Promise<void> {
  const { job, slot, task, usedVolumes } = container;
  const refuse = (message: string, hint: string): never => {
    throw new OrchError(fault("engine-refused", message, hint, { task }));
  };
  for (const mount of container.volumes) {
    const set = setOfTarget(container, mount.target);
    if (set !== undefined && mount.kind === "named") {
      const name = engineVolumeName(job, mount);
      if ((await statOrNull(mirrorPath(set, name))) !== null) continue;
      const hint = `Restore it, or start empty with \`orch volume forget ${name}\`.`;
      if (usedVolumes.includes(name)) refuse(`The mirrored volume ${name} was deleted`, hint);
      await mkdir(mirrorPath(set, name), { recursive: true });
    }
    if (set === undefined || mount.kind !== "bind") continue;
    const path = hostPath(mount.source) ?? mount.source;
    for (let step = mirrorPath(set, path); step !== mirrorRoot(set); step = dirname(step))
      if ((await statOrNull(step))?.isSymbolicLink() === true)
        refuse(`${slot} cannot mount ${path}, because ${step} is a symbolic link`, "Remove it.");
  }
}
