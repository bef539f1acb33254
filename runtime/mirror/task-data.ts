import { mkdir, readdir } from "node:fs/promises";
import { dirname, join } from "node:path";
import { fault, OrchError } from "../../lib/errors.ts";
import { mirrorPath, mirrorRoot } from "../../state/data/mirror-sets.ts";
import { engineVolumeName, hostPath } from "../../state/tasks/volume.ts";
import { statOrNull } from "../data/tools.ts";
import type { ContainerSpec } from "../engine.ts";
import { setOfTarget } from "../worker/mirrored-mounts.ts";

/**
 * Makes the folders of a container's new mirrored volumes. Throws OrchError if one that has had
 * data is gone, or if a new path would hide files.
 */
export async function provideFolders(container: ContainerSpec): Promise<void> {
  const { job, slot, task, usedVolumes, newMounts } = container;
  const refuse = (message: string, hint: string): never => {
    throw new OrchError(fault("engine-refused", message, hint, { task }));
  };
  for (const mount of container.volumes) {
    const set = setOfTarget(container, mount.target);
    if (set === undefined || (mount.kind !== "named" && mount.kind !== "bind")) continue;
    const name =
      mount.kind === "named" ? engineVolumeName(job, mount) : (hostPath(mount.source) ?? "");
    const path = mirrorPath(set, name);
    // The engine would follow a link as root.
    for (let step = path; step !== mirrorRoot(set); step = dirname(step))
      if ((await statOrNull(step))?.isSymbolicLink() === true)
        refuse(`${slot} cannot mount ${name}, because ${step} is a symbolic link`, "Remove it.");
    if (mount.kind === "bind" && newMounts.includes(mount.target) && (await hides(path, name)))
      refuse(
        `${slot} cannot begin with an empty mirror of ${name}, which has files on this node`,
        "Run the job once without `mirror`, so that its files then move into the mirror.",
      );
    if (mount.kind === "bind" || (await statOrNull(path)) !== null) continue;
    const hint = `Restore it, or start empty with \`orch volume forget ${name}\`.`;
    if (usedVolumes.includes(name)) refuse(`The mirrored volume ${name} was deleted`, hint);
    await mkdir(path, { recursive: true });
  }
}

/** Whether the usual place has something that its place in the set lacks. */
async function hides(inSet: string, usual: string): Promise<boolean> {
  const stats = await statOrNull(usual);
  if (stats === null) return false;
  const names = stats.isDirectory() ? await readdir(usual) : [""];
  for (const name of names) if ((await statOrNull(join(inSet, name))) === null) return true;
  return false;
}
