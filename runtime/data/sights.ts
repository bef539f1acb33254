import { lstat, opendir, readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { replaceFile } from "../../io/files.ts";
import { OrchError } from "../../lib/errors.ts";
import {
  breakFault,
  breakOf,
  type Expectation,
  ON_NETWORK,
  type Sights,
} from "../../state/data/lineage.ts";
import { isMissing, isNetworkPath, mountOf, mountPoints } from "./paths.ts";
import type { Place } from "./places.ts";
import { makeFolder } from "./store.ts";

/* Looks at what shows where live data comes from. state/data/lineage.ts judges it. */

function markFile({ store }: Place): string {
  return join(store, "mark");
}

async function markOf(place: Place): Promise<number | undefined> {
  const text = await readFile(markFile(place), "utf8").catch(() => "");
  return /^\d{1,15}$/u.test(text) ? Number(text) : undefined;
}

export async function writeMark(place: Place, mark: number): Promise<void> {
  await makeFolder(place, place.store);
  await replaceFile(markFile(place), String(mark), { sync: "folder" });
}

/** Call this after a capture has read the data. A disk that lacks those writes lacks the mark. */
export async function advanceMark(place: Place, expected: Expectation): Promise<void> {
  const known = expected.parts[place.part.id]?.mark ?? 0;
  return writeMark(place, Math.max((await markOf(place)) ?? 0, known) + 1);
}

export function removeMark(place: Place): Promise<void> {
  return rm(markFile(place), { force: true });
}

export async function sightsOf(places: readonly Place[]): Promise<Sights> {
  const [points, sights] = [await mountPoints(), new Map<string, Sights[string]>()];
  for (const place of places) {
    const top = await lstat(place.live, { bigint: true }).catch((error: unknown) => {
      if (isMissing(error)) return null;
      throw error;
    });
    if (top === null) continue;
    const [mark, mount] = [await markOf(place), mountOf(place.live, points)];
    // Inodes are reused at once. A single file is made anew whenever an editor saves it.
    const folder = (await isNetworkPath(place.live)) ? ON_NETWORK : `${top.ino} ${top.birthtimeNs}`;
    sights.set(place.part.id, {
      ...(top.isDirectory() && { folder }),
      mount,
      ...(mount !== mountOf(place.store, points) && { isMountPoint: true }),
      ...(mark !== undefined && { mark }),
      isEmpty: top.isDirectory() && (await isEmptyFolder(place.live)),
    });
  }
  return Object.fromEntries(sights);
}

/** A folder that this user may not read, such as that of a database, counts as full. */
export async function isEmptyFolder(path: string): Promise<boolean> {
  try {
    for await (const { name } of await opendir(path)) if (name !== "lost+found") return false;
    return true;
  } catch {
    return false;
  }
}

/** Throws OrchError `conflict` unless the live data descends from what the cluster has seen. */
export async function requireDescendants(
  places: readonly Place[],
  expected: Expectation | undefined,
): Promise<void> {
  if (expected === undefined) return;
  for (const place of places) {
    const found = breakOf(expected, await sightsOf([place]));
    if (found !== null) throw new OrchError(breakFault(place.name, found));
  }
}
