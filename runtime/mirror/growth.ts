import { rm, statfs } from "node:fs/promises";
import { readFileText } from "../../io/files.ts";
import { faultOf } from "../../lib/errors.ts";
import { runTool } from "../data/tools.ts";
import type { SetFolders } from "./folders.ts";
import { IMAGE_BYTES, MIB, readNote, reserve, spareBytes } from "./image.ts";
import { mountPointOf } from "./mount.ts";

/* A mirrored file system grows ahead of its data, as far as both disks have room. */

/** The free space that a step aims at. It is taken from the disks at once, so it stays modest. */
const HEADROOM = { least: 512 * MIB, usual: 4096 * MIB, most: 16_384 * MIB } as const;
const STEP_BYTES = 64 * MIB;
const BLOCK_BYTES = 4096;

export async function headroomBytes(folders: SetFolders, usedBytes: number): Promise<number> {
  const base = Math.min(HEADROOM.usual, (await spareBytes(folders)) / 10);
  return inSteps(Math.max(HEADROOM.least, base, Math.min(usedBytes / 2, HEADROOM.most)));
}

function inSteps(bytes: number): number {
  return Math.ceil(bytes / STEP_BYTES) * STEP_BYTES;
}

/**
 * Grows the file system if half of its headroom is used, or an order has asked for room. Throws
 * OrchError if it cannot grow at all. `reserveOnMirror` does nothing without a mirror.
 */
export async function growIfDue(
  folders: SetFolders,
  reserveOnMirror: (bytes: number) => Promise<void>,
  signal: AbortSignal,
): Promise<void> {
  const [point, demand] = [mountPointOf(folders), readFileText(`${folders.run}/demand`)];
  const { blocks, bavail, bsize } = await statfs(point);
  const headroom = await headroomBytes(folders, (blocks - bavail) * bsize);
  const lackingBytes = Number(demand ?? 0) + headroom - bavail * bsize;
  const { reservedBytes } = await readNote(folders);
  // The log of XFS is not among its blocks. A growth that has failed may have reserved more.
  const sizeBytes = Math.min(reservedBytes, inSteps(blocks * bsize) + STEP_BYTES);
  try {
    if (lackingBytes <= headroom / 2) return;
    for (let more = lackingBytes; ; more /= 2) {
      const bytes = Math.min(IMAGE_BYTES, sizeBytes + inSteps(more));
      try {
        await reserveOnMirror(bytes);
        await reserve(folders, bytes, signal);
        // A mirror that was recruited meanwhile has got the earlier size.
        await reserveOnMirror(bytes);
        await runTool(["xfs_growfs", "-D", `${bytes / BLOCK_BYTES}`, point], signal);
        return;
      } catch (error) {
        if (faultOf(error).code !== "too-large" || more <= STEP_BYTES) throw error;
      }
    }
  } finally {
    if (demand !== null) await rm(`${folders.run}/demand`, { force: true });
  }
}
