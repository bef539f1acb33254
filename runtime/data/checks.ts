import { writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { fault, OrchError } from "../../lib/errors.ts";
import {
  isNetworkPath,
  isSystemPath,
  isWithin,
  mountOf,
  mountPoints,
  withoutLinks,
} from "./paths.ts";
import { type DataKind, type Place, refusal, STORES } from "./places.ts";
import { incomingFolder, makeFolder, sealOf, sizeNote } from "./store.ts";
import { statOrNull, treeBytes } from "./tools.ts";
import type { DataHost } from "./work.ts";

const MEASURE_MS = 60_000;
const MOUNT_HINT = "Mount the folder that has the data itself.";

/** Says what the live data is. Throws OrchError if it is missing or cannot be copied. */
export async function requireSource(place: Place): Promise<DataKind> {
  await requireNoInnerMount(place);
  const kind = await liveKind(place);
  if (kind !== null) return kind;
  const message = `The data of ${place.name} is missing: ${place.live} does not exist`;
  const hint = "Check that its disk is mounted. `orch volume ls` shows its copies.";
  throw new OrchError(fault("not-found", message, hint, { missingPart: place.part.id }));
}

/**
 * Throws OrchError `invalid` if an install could not replace what is in the place. The first call
 * also measures that data, because the install has little time for it.
 */
export async function requireInstallable(host: DataHost, place: Place): Promise<void> {
  await requireReplaceable(host, place);
  const isNoted =
    (await statOrNull(sizeNote(place))) !== null && (await sealOf(incomingFolder(place))) === null;
  if (isNoted || (await statOrNull(place.live)) === null) return;
  const bytes = await treeBytes(place.live, AbortSignal.timeout(MEASURE_MS)).catch(() => 0);
  await makeFolder(place, place.store);
  await writeFile(sizeNote(place), String(bytes));
}

/** Throws OrchError `invalid` if more than the part's own data would go with the place. */
export async function requireExpendable(host: DataHost, place: Place): Promise<void> {
  const { live } = place;
  const own = await withoutLinks(host.folder);
  const hasStores =
    (await mountPoints()).includes(live) && (await statOrNull(join(live, STORES))) !== null;
  if (isSystemPath(live) || isWithin(own, live) || isWithin(live, own) || hasStores)
    throw refusal(place, `the node itself needs ${live}`, "Keep the data in a folder of its own.");
  if (await isNetworkPath(live))
    throw refusal(place, "other machines may share its file system", "Keep it on a local disk.");
  await requireNoInnerMount(place);
}

export async function requireReplaceable(host: DataHost, place: Place): Promise<void> {
  const { live, store } = place;
  await requireExpendable(host, place);
  const points = await mountPoints();
  const mount = mountOf(live, points);
  if (mount !== mountOf(store, points)) {
    const hint = "Mount that disk at a folder further up, or choose another node.";
    throw refusal(place, `${mount} is a mount point`, hint);
  }
  await liveKind(place);
}

async function requireNoInnerMount(place: Place): Promise<void> {
  const { live } = place;
  const inner = (await mountPoints()).find((point) => point !== live && isWithin(point, live));
  if (inner !== undefined) throw refusal(place, `it contains the mount point ${inner}`, MOUNT_HINT);
}

async function liveKind(place: Place): Promise<DataKind | null> {
  const { live, anchor } = place;
  for (let path = live; path !== "/"; path = dirname(path)) {
    const stats = await statOrNull(path);
    if (stats === null || stats.isDirectory() || (path === live && stats.isFile())) continue;
    const isLink = stats.isSymbolicLink() && isWithin(path, anchor);
    throw refusal(place, `${path} is ${isLink ? "a link" : "not a folder"}`, MOUNT_HINT);
  }
  const stats = await statOrNull(live);
  return stats === null ? null : stats.isFile() ? "file" : "folder";
}
