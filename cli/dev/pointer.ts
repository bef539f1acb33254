import { lstat, mkdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { replaceFile } from "../../io/files.ts";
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
  const text = JSON.stringify({ hosts, pid: process.pid });
  await replaceFile(join(folder, "current.json"), text, { sync: "nothing", isShared: true });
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
