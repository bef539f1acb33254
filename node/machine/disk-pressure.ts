import type { DiskPressure } from "../../state/nodes/node-record.ts";

/** What `statfs` says about one of the node's disks. */
export interface DiskFigures {
  readonly disk: DiskPressure["disk"];
  readonly bsize: number;
  readonly blocks: number;
  readonly bavail: number;
  readonly files: number;
  readonly ffree: number;
}

const MIB = 1024 * 1024;
/**
 * Enough for a large image. With only a percentage limit, a big disk with 100 GB free would count
 * as almost full.
 */
const FREE_MIB = 2048;
const FREE_INODES = 50_000;
/** A small disk needs only this share free. */
const FREE_SHARE = 0.1;
/** Pressure ends only at this multiple of the limit, to avoid flapping. */
const RELIEF_FACTOR = 1.5;

/** Below this much free space, a disk of this size has pressure. */
export function minFreeBytes(diskBytes: number, minFreeMib: number | null): number {
  return minFreeMib === null ? Math.min(FREE_MIB * MIB, diskBytes * FREE_SHARE) : minFreeMib * MIB;
}

/**
 * Returns the disk pressure for these disks, or null if there is no pressure. `before`: the last
 * result. `minFreeMib`: the node's setting; null uses the default limit, and 0 disables the check.
 */
export function diskPressure(
  disks: readonly DiskFigures[],
  before: DiskPressure | null,
  minFreeMib: number | null,
): DiskPressure | null {
  if (minFreeMib === 0) return null;
  const isShort = (figures: DiskFigures, lacks: DiskPressure["lacks"], factor: number): boolean => {
    const { bsize, blocks, bavail, files, ffree } = figures;
    // Some file systems, such as Btrfs, report no inodes at all. Their limit is then 0.
    if (lacks === "inodes") return ffree < Math.min(FREE_INODES, files * FREE_SHARE) * factor;
    return blocks > 0 && bavail * bsize < minFreeBytes(blocks * bsize, minFreeMib) * factor;
  };
  const last = disks.filter(({ disk }) => disk === before?.disk);
  if (before !== null && last.some((each) => isShort(each, before.lacks, RELIEF_FACTOR)))
    return before;
  for (const figures of disks) {
    for (const lacks of ["bytes", "inodes"] as const) {
      if (isShort(figures, lacks, 1)) return { disk: figures.disk, lacks };
    }
  }
  return null;
}
