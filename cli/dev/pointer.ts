import { lstat, mkdir, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { fault, OrchError } from "../../lib/errors.ts";
import { devPointerFolder, readDevPointer } from "../client/endpoint-sources.ts";

/**
 * Writes the addresses of this cluster to a file, where the user's other commands find them.
 * Replaces the file of an earlier `orch dev`.
 */
export async function writeDevPointer(hosts: readonly string[]): Promise<void> {
  const folder = devPointerFolder();
  await mkdir(folder, { recursive: true, mode: 0o700 });
  const stat = await lstat(folder);
  if (!stat.isDirectory() || stat.uid !== process.getuid?.()) {
    throw new OrchError(
      fault(
        "data-unwritable",
        `The folder ${folder} belongs to another user`,
        "Set XDG_RUNTIME_DIR to a folder of your own.",
      ),
    );
  }
  const path = join(folder, `${process.pid}.json`);
  await writeFile(path, JSON.stringify({ hosts, pid: process.pid }), { mode: 0o600 });
  await rename(path, join(folder, "current.json"));
}

/**
 * Removes the file with the addresses of this cluster, unless another `orch dev` has replaced it.
 */
export async function removeDevPointer(): Promise<void> {
  const pointer = readDevPointer();
  if (pointer !== null && pointer.pid === process.pid) {
    await rm(devPointerFolder(), { recursive: true, force: true }).catch(() => undefined);
  }
}
