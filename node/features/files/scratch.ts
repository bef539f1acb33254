import { randomUUID } from "node:crypto";
import { mkdir, readdir, readlink, realpath, rm, symlink } from "node:fs/promises";
import { basename, join } from "node:path";
import { removeTree } from "../../../runtime/data/tools.ts";

/* Files arrive in a scratch folder. A link in the node's own folder names it until it is gone. */

function notesIn(dataDir: string): string {
  return join(dataDir, "scratches");
}

/** Makes a folder in `parent` that only the node's user can enter. */
export async function makeScratch(dataDir: string, parent: string): Promise<string> {
  const folder = join(await realpath(parent), `files-${randomUUID()}`);
  await mkdir(notesIn(dataDir), { recursive: true, mode: 0o700 });
  await symlink(folder, join(notesIn(dataDir), basename(folder)));
  await mkdir(folder, { mode: 0o700 });
  return folder;
}

export async function removeScratch(dataDir: string, folder: string): Promise<void> {
  await removeTree(folder);
  await rm(join(notesIn(dataDir), basename(folder)), { force: true });
}

/** Deletes what a node has left when it was killed. */
export async function removeScratches(dataDir: string): Promise<void> {
  for (const name of await readdir(notesIn(dataDir)).catch(() => [])) {
    const folder = await readlink(join(notesIn(dataDir), name));
    if (basename(folder) === name) await removeScratch(dataDir, folder);
  }
}
