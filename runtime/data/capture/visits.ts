import { createWriteStream } from "node:fs";
import { lstat, statfs, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { entriesIn, EXT4, momentOf, SETTLE_MS } from "../listing.ts";
import type { Place } from "../places.ts";

/** With more folders, one walk through the tree is no slower than a list. */
const MAX_FOLDERS = 10_000;

type Listings = readonly [older: string, newer: string];

/**
 * Returns whether a folder may have been renamed since the older listing, or lies in one that may.
 * A folder that was renamed and renamed back may have been copied wrongly, although nothing in it
 * has changed. A rename changes the ctimes of both the folder and its parent. Null means that none
 * may have.
 */
async function movedFolders(
  { live }: Place,
  [older]: Listings,
  changes: string,
): Promise<((name: string) => boolean) | null> {
  const sinceMs = ((await momentOf(older))?.dateMs ?? 0) - SETTLE_MS;
  const isYoung = async (path: string): Promise<boolean> => (await lstat(path)).ctimeMs >= sinceMs;
  for (let path = live; path !== "/"; path = dirname(path))
    if ((await isYoung(path)) && (await isYoung(dirname(path)))) return () => true;
  const changed = new Set<string>();
  for await (const { type, name } of entriesIn(changes)) if (type === "d") changed.add(name || ".");
  const mayHaveMoved = (name: string): boolean =>
    name !== "." &&
    ((changed.has(name) && changed.has(dirname(name))) || mayHaveMoved(dirname(name)));
  return changed.values().some(mayHaveMoved) ? mayHaveMoved : null;
}

/**
 * Adds the files of such folders to `changes`. A pass over live data compares only sizes, and would
 * give a wrong file of the right size the right time, so that no later pass notices it.
 */
export async function addMovedFiles(
  place: Place,
  listings: Listings,
  changes: string,
): Promise<void> {
  const mayHaveMoved = await movedFolders(place, listings, changes);
  if (mayHaveMoved === null) return;
  // Several files are patched at a time, so none may be listed twice.
  const listed = new Set(await Array.fromAsync(entriesIn(changes), ({ name }) => name));
  const lines = Readable.from(entriesIn(join(listings[1], "all")))
    .filter(({ type, name }) => type === "f" && !listed.has(name) && mayHaveMoved(dirname(name)))
    .map(({ inode, name }) => Buffer.from(`f ${inode} 0 ${name}\0`, "latin1"));
  await pipeline(lines, createWriteStream(changes, { flags: "a" }));
}

/**
 * Writes the folders in which a copy of the older listing may differ from the newer one to the file
 * `output`, for rsync. Returns their number, or null if rsync must walk the whole tree.
 */
export async function writeVisits(
  place: Place,
  listings: Listings,
  changes: string,
  output: string,
): Promise<number | null> {
  if ((await statfs(place.live)).type !== EXT4) return null;
  const [mayHaveMoved, visits] = [await movedFolders(place, listings, changes), new Set<string>()];
  if (mayHaveMoved?.(".") === true) return null;
  for await (const { type, name } of entriesIn(changes))
    if (visits.add(type === "d" ? name || "." : dirname(name)).size > MAX_FOLDERS) return null;
  if (mayHaveMoved !== null) {
    // rsync joins the names of one file only if it sees them all.
    if ((await lstat(join(listings[1], "linked"))).size > 0) return null;
    for await (const { type, name } of entriesIn(join(listings[1], "all"))) {
      // A listing is sorted by type.
      if (type > "d") break;
      if (type === "d" && mayHaveMoved(name || ".") && visits.add(name).size > MAX_FOLDERS)
        return null;
    }
  }
  const lines = Array.from(visits, (name) => (name === "." ? "./\0" : `./${name}/\0`));
  await writeFile(output, lines.join(""), "latin1");
  return visits.size;
}
