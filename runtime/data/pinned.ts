import { constants } from "node:fs";
import { mkdir, open, realpath } from "node:fs/promises";
import { basename, dirname } from "node:path";
import { statOrNull } from "./tools.ts";

export const FOLDER: number = constants.O_RDONLY | constants.O_DIRECTORY | constants.O_NOFOLLOW;

/**
 * Calls `change` with another name for `path`, which stays right even if a container swaps a folder
 * above it for a link. Creates missing folders above it, and flushes the change. Throws ENOTDIR if
 * there is a link already.
 */
export async function withPinned(
  path: string,
  change: (pinned: string) => Promise<unknown>,
): Promise<void> {
  // Other programs can use this name too.
  const handles = await realpath("/proc/self/fd");
  let folder = await open("/", FOLDER);
  try {
    for (const name of dirname(path).split("/").filter(Boolean)) {
      const [above, next] = [folder, `${handles}/${folder.fd}/${name}`];
      if ((await statOrNull(next)) === null) {
        await mkdir(next, { recursive: true });
        await above.sync();
      }
      folder = await open(next, FOLDER);
      await above.close();
    }
    await change(`${handles}/${folder.fd}/${basename(path)}`);
    await folder.sync();
  } finally {
    await folder.close();
  }
}
