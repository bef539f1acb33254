import { chmod, stat } from "node:fs/promises";
import { dataHome } from "../state/tasks/volume.ts";

/**
 * Keeps the machine's users out of the homes of all jobs. The mode is on the folder above them,
 * because a container with any user may mount a home itself. A mode without the right to list,
 * such as 0711, is an admin's choice and stays. Never throws: most nodes have no such folder.
 */
export async function closeHomes(homes: string = dataHome("")): Promise<void> {
  const stats = await stat(homes).catch(() => null);
  if (stats?.isDirectory() === true && (stats.mode & 0o004) !== 0)
    await chmod(homes, 0o700).catch(() => undefined);
}
