import { statfs } from "node:fs/promises";
import { pause } from "../../io/waits.ts";
import { codeOf, fault, faultOf, OrchError } from "../../lib/errors.ts";
import type { Place } from "./places.ts";
import { makeFolder } from "./store.ts";
import { dirname } from "node:path";

const MIB = 1024 * 1024;
/** Copies leave this much of a disk to the services and the node's log. */
const RESERVE = { share: 0.05, maxBytes: 2048 * MIB };
/** With less free, idle captures and automatic snapshots give way. */
const CRAMPED = { share: 0.1, maxBytes: 5120 * MIB };
/** A disk stays cramped up to here, so an automatic snapshot must leave as much. */
const ROOMY = { share: 0.12, maxBytes: 6144 * MIB };
const LOOK_MS = 100;

/** Returns the free room on the store's disk beyond a reserve. Negative if it lacks the reserve. */
export async function spareBytes(
  { store }: Place,
  reserve: typeof RESERVE = ROOMY,
): Promise<number> {
  // The store may not exist yet.
  const { bavail, blocks, bsize } = await statfs(store).catch(() =>
    statfs(dirname(dirname(store))),
  );
  return Math.floor(bavail * bsize - Math.min(reserve.maxBytes, reserve.share * blocks * bsize));
}

/** Negative if the disk is cramped. Zero if it cannot be measured. */
export function bytesUntilCramped(place: Place, wasCramped: boolean): Promise<number> {
  return spareBytes(place, wasCramped ? ROOMY : CRAMPED).catch(() => 0);
}

/** Throws OrchError `too-large` unless the store can take `bytes` more, and keep its reserve. */
export async function requireRoom(place: Place, bytes: number, isModest = false): Promise<void> {
  await makeFolder(place, place.store);
  const { bavail, blocks, bsize } = await statfs(place.store);
  const { maxBytes, share } = isModest ? ROOMY : RESERVE;
  const reserveBytes = Math.min(maxBytes, share * blocks * bsize);
  const lackingBytes = Math.ceil(Math.max(0, bytes) + reserveBytes - bavail * bsize);
  if (lackingBytes <= 0) return;
  const [freeMib, reserveMib] = [Math.floor((bavail * bsize) / MIB), Math.ceil(reserveBytes / MIB)];
  const more = bytes > 0 ? `, and the data needs ${Math.ceil(bytes / MIB)} MiB more` : "";
  const message = `The disk has no room for a copy of ${place.name}: ${freeMib} MiB are free, but ${reserveMib} MiB must stay free as a reserve${more}`;
  const hint = `Free some space on the disk of ${place.store}.`;
  throw new OrchError(fault("too-large", message, hint, { lackingBytes }));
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
      for (const place of places) await requireRoom(place, 0);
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
