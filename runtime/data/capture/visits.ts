import { lstat, statfs, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { entriesIn, EXT4, momentOf, SETTLE_MS } from "../listing.ts";
import type { Place } from "../places.ts";

/** With more folders, one walk through the tree is no slower than a list. */
const MAX_FOLDERS = 10_000;

/**
 * Writes the folders in which a copy of the listing `older` may differ from `newer` to the file
 * `output`, for rsync. Returns their number, or null if rsync must walk the whole tree.
 *
 * A folder that was renamed and renamed back may have been copied wrongly, although nothing in it
 * has changed. On ext4, that changes the ctimes of both the folder and its parent.
 */
export async function writeVisits(
  { live }: Place,
  [older, newer]: readonly [string, string],
  changes: string,
  output: string,
): Promise<number | null> {
  const sinceMs = ((await momentOf(older))?.dateMs ?? 0) - SETTLE_MS;
  const isYoung = async (path: string): Promise<boolean> => (await lstat(path)).ctimeMs >= sinceMs;
  if ((await statfs(live)).type !== EXT4) return null;
  for (let path = live; path !== "/"; path = dirname(path))
    if ((await isYoung(path)) && (await isYoung(dirname(path)))) return null;
  const [changed, visits] = [new Set<string>(), new Set<string>()];
  for await (const { type, name } of entriesIn(changes)) {
    if (type === "d") changed.add(name || ".");
    if (visits.add(type === "d" ? name || "." : dirname(name)).size > MAX_FOLDERS) return null;
  }
  const mayHaveMoved = (name: string): boolean =>
    name !== "." &&
    ((changed.has(name) && changed.has(dirname(name))) || mayHaveMoved(dirname(name)));
  if (changed.values().some(mayHaveMoved)) {
    // rsync joins the names of one file only if it sees them all.
    if ((await lstat(join(newer, "linked"))).size > 0) return null;
    for await (const { type, name } of entriesIn(join(newer, "all"))) {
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
