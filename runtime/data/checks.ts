import { dirname, join } from "node:path";
import { fault, OrchError } from "../../lib/errors.ts";
import { isSystemPath, isWithin, mountOf, mountPoints, withoutLinks } from "./paths.ts";
import { type DataKind, type Place, refusal } from "./places.ts";
import { statOrNull } from "./tools.ts";
import type { DataHost } from "./work.ts";

/** Says what the live data is. Throws OrchError if it is missing or cannot be copied. */
export async function requireSource(place: Place): Promise<DataKind> {
  const kind = await liveKind(place);
  if (kind !== null) return kind;
  const message = `The data of ${place.name} is missing: ${place.live} does not exist`;
  const hint = "Check that its disk is mounted. `orch volume ls` shows its copies.";
  throw new OrchError(fault("not-found", message, hint));
}

/** Throws OrchError `invalid` if an install could not replace what is in the place. */
export async function requireInstallable(host: DataHost, place: Place): Promise<void> {
  const { name, live, store } = place;
  const own = await withoutLinks(host.folder);
  const hasStores = (await statOrNull(join(live, ".orch-store"))) !== null;
  if (isSystemPath(live) || isWithin(own, live) || isWithin(live, own) || hasStores)
    throw refusal(name, `the node itself needs ${live}`, "Keep the data in a folder of its own.");
  const points = await mountPoints();
  const mount = mountOf(live, points);
  if (mount !== mountOf(store, points)) {
    const hint = "Mount that disk at a folder further up, or choose another node.";
    throw refusal(name, `${mount} is a mount point`, hint);
  }
  await liveKind(place);
}

async function liveKind({ name, live, anchor }: Place): Promise<DataKind | null> {
  const hint = "Mount the folder that has the data itself.";
  const inner = (await mountPoints()).find((point) => point !== live && isWithin(point, live));
  if (inner !== undefined) throw refusal(name, `it contains the mount point ${inner}`, hint);
  for (let path = live; path !== "/"; path = dirname(path)) {
    const stats = await statOrNull(path);
    if (stats === null || stats.isDirectory() || (path === live && stats.isFile())) continue;
    const isLink = stats.isSymbolicLink() && isWithin(path, anchor);
    throw refusal(name, `${path} is ${isLink ? "a link" : "not a folder"}`, hint);
  }
  const stats = await statOrNull(live);
  return stats === null ? null : stats.isFile() ? "file" : "folder";
}
