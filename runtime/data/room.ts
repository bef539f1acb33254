import { existsSync, type StatsFs } from "node:fs";
import { statfs, writeFile } from "node:fs/promises";
import { pause, pollUntil } from "../../io/waits.ts";
import { codeOf, fault, faultOf, OrchError } from "../../lib/errors.ts";
import type { Place } from "./places.ts";
import { makeFolder } from "./store.ts";
import type { TreeSize } from "./tools.ts";
import { dirname } from "node:path";
import { MIRROR_RUN_FOLDER } from "../../state/data/mirror-sets.ts";

const MIB = 1024 * 1024;
/** Copies leave this much of a disk to the services and the node's log. */
const RESERVE = { share: 0.05, maxBytes: 2048 * MIB };
/** With less free, idle captures and automatic snapshots give way. */
const CRAMPED = { share: 0.1, maxBytes: 5120 * MIB };
/** A disk stays cramped up to here, so an automatic snapshot must leave as much. */
const ROOMY = { share: 0.12, maxBytes: 6144 * MIB };
/** An inode counts as this many bytes, which is the ratio of ext4. */
const INODE_BYTES = 16_384;
const LOOK_MS = 100;
const GROWTH_MS = 60_000;

type Reserve = typeof RESERVE;

/** Returns what must stay free. A file system without a limit of inodes reports none. */
function reserveOf({ blocks, bsize, files }: StatsFs, { maxBytes, share }: Reserve): TreeSize {
  return {
    bytes: Math.min(maxBytes, share * blocks * bsize),
    inodes: files === 0 ? -Infinity : Math.ceil(Math.min(maxBytes / INODE_BYTES, share * files)),
  };
}

/** Negative if the disk is cramped for bytes or inodes. Zero if it cannot be measured. */
export async function bytesUntilCramped(place: Place, wasCramped: boolean): Promise<number> {
  const disk = await diskOf(place);
  if (disk === null) return 0;
  const { bytes, inodes } = reserveOf(disk, wasCramped ? ROOMY : CRAMPED);
  return Math.floor(
    Math.min(disk.bavail * disk.bsize - bytes, (disk.ffree - inodes) * INODE_BYTES),
  );
}

/** How much a cramped disk lacks. Zero if it lacks inodes, which no snapshot's size counts. */
export async function shortageBytesOf(place: Place): Promise<number> {
  const disk = await diskOf(place);
  if (disk === null) return 0;
  const { bytes, inodes } = reserveOf(disk, ROOMY);
  return disk.ffree < inodes ? 0 : Math.max(0, Math.ceil(bytes - disk.bavail * disk.bsize));
}

/** The store may not exist yet. */
function diskOf({ store }: Place): Promise<StatsFs | null> {
  return statfs(store)
    .catch(() => statfs(dirname(dirname(store))))
    .catch(() => null);
}

/** Throws OrchError `too-large` unless the store can take this much more, and keep its reserve. */
export async function requireRoom(
  place: Place,
  { bytes = 0, inodes = 0 }: Partial<TreeSize>,
  isModest = false,
): Promise<void> {
  await makeFolder(place, place.store);
  if (place.part.mirrorSet !== undefined && bytes > 0)
    await demandRoom(place.part.mirrorSet, bytes);
  const disk = await statfs(place.store);
  const [reserve, freeBytes] = [
    reserveOf(disk, isModest ? ROOMY : RESERVE),
    disk.bavail * disk.bsize,
  ];
  const refuse = (
    lack: string,
    need: string | false,
    hint: string,
    lackingBytes: number,
  ): never => {
    const more = need ? `, and the data needs ${need} more` : "";
    const message = `The disk has no room for a copy of ${place.name}: ${lack} must stay free as a reserve${more}`;
    const where = `${hint} on the disk of ${place.store}.`;
    throw new OrchError(fault("too-large", message, where, { lackingBytes }));
  };
  const lackingBytes = Math.ceil(Math.max(0, bytes) + reserve.bytes - freeBytes);
  if (lackingBytes > 0) {
    const lack = `${Math.floor(freeBytes / MIB)} MiB are free, but ${Math.ceil(reserve.bytes / MIB)} MiB`;
    refuse(lack, bytes > 0 && `${Math.ceil(bytes / MIB)} MiB`, "Free some space", lackingBytes);
  }
  const lackingInodes = Math.max(0, inodes) + reserve.inodes - disk.ffree;
  if (lackingInodes <= 0) return;
  // The manager knows older snapshots only by their bytes, so it gets the same share of those.
  const shareBytes = Math.max(1, Math.ceil((bytes * lackingInodes) / Math.max(1, inodes)));
  const lack = `${disk.ffree} inodes are free, but ${reserve.inodes}`;
  refuse(lack, inodes > 0 && String(inodes), "Delete some files", shareBytes);
}

/** Asks the set's keeper to grow the file system. It removes the file when it has tried. */
async function demandRoom(set: string, bytes: number): Promise<void> {
  const file = `${MIRROR_RUN_FOLDER}/${set}/demand`;
  await writeFile(file, String(bytes));
  await pollUntil(() => !existsSync(file), GROWTH_MS, LOOK_MS);
}

export function isOutOfRoom(error: unknown): boolean {
  return faultOf(error).code === "too-large" || codeOf(error) === "ENOSPC";
}

/**
 * Runs `write`, and aborts its signal when a disk reaches its reserve. If room has run out, it
 * calls `free` to delete the partial data, and throws.
 */
export async function keepingReserve<Result>(
  places: readonly Place[],
  signal: AbortSignal,
  write: (signal: AbortSignal) => Promise<Result>,
  free: () => Promise<unknown>,
): Promise<Result> {
  const [full, ended] = [new AbortController(), new AbortController()];
  const watch = async (): Promise<void> => {
    while (!ended.signal.aborted) {
      for (const place of places) await requireRoom(place, {});
      await pause(LOOK_MS, ended.signal);
    }
  };
  const watching = watch().catch((error: unknown) => full.abort(error));
  try {
    return await write(AbortSignal.any([signal, full.signal]));
  } catch (error) {
    const cause: unknown = full.signal.aborted ? full.signal.reason : error;
    if (isOutOfRoom(cause)) await free();
    throw cause;
  } finally {
    ended.abort();
    await watching;
  }
}
