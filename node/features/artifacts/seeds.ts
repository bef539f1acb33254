import { createHash, randomUUID } from "node:crypto";
import { link, lstat, mkdir, readdir, rename, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { outputOf } from "../../../io/programs.ts";
import { statOrNull } from "../../../runtime/data/tools.ts";
import { TOP } from "../../../runtime/folder-archive.ts";
import { usualPath } from "../../../state/data/mirror-sets.ts";

/* Gives a new path of a job its first content. See decision 0100. */

export async function isPresent(path: string): Promise<boolean> {
  return (await statOrNull(path)) !== null;
}

/**
 * Creates `path` whole or not at all, and never changes a path that exists. `unpack` must create
 * `TOP` in the empty folder that it gets. `home` is the job's home. Throws if `path` is still
 * missing afterwards.
 */
export async function fillOnce(
  path: string,
  home: string,
  unpack: (into: string) => Promise<void>,
): Promise<void> {
  if (await isPresent(path)) return;
  const parent = dirname(path);
  // A task may have left a link, through which root must not write.
  for (let above = parent; above.startsWith(`${home}/`); above = dirname(above))
    if ((await statOrNull(above))?.isSymbolicLink() === true)
      throw new Error(`${above} is a symbolic link`);
  await mkdir(parent, { recursive: true });
  const prefix = `.orch-${createHash("sha256").update(path).digest("hex").slice(0, 16)}-`;
  const part = join(parent, `${prefix}${randomUUID()}`);
  try {
    for (const name of await readdir(parent)) {
      if (!name.startsWith(prefix)) continue;
      // A crash has left it. Its new name keeps another node of this machine from using half of it.
      await rename(join(parent, name), `${part}.old`);
      await rm(`${part}.old`, { recursive: true, force: true });
    }
    await mkdir(part, 0o700);
    await unpack(part);
    await flush(part);
    // A rename would replace an empty folder or a file. It fails for a folder with content.
    const top = join(part, TOP);
    if (!(await isPresent(path)))
      await ((await lstat(top)).isDirectory() ? rename : link)(top, path);
    await flush(parent);
  } catch (error) {
    if (!(await isPresent(path))) throw error;
  } finally {
    await rm(part, { recursive: true, force: true });
  }
}

/** One flush of the file system is far quicker than one for each file. */
export async function flush(path: string): Promise<void> {
  await outputOf("sync", ["-f", path]);
}

/** Returns a job's home as seen from a path, which may be in a mirror set. */
export function homeAround(path: string, home: string): string {
  return path.slice(0, path.length - usualPath(path).length) + home;
}
