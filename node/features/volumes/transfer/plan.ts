import { randomUUID } from "node:crypto";
import { createReadStream } from "node:fs";
import { appendFile, lstat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import {
  changedBetweenMarks,
  changedSinceGeneration,
  changedSinceMark,
  markLive,
} from "../../../../runtime/data/changes.ts";
import { requireSource } from "../../../../runtime/data/checks.ts";
import type { DataKind, Place } from "../../../../runtime/data/places.ts";
import { hasSelinux } from "../../../../runtime/data/selinux.ts";
import {
  captureFolder,
  dataIn,
  makeFolder,
  requireCapture,
} from "../../../../runtime/data/store.ts";
import { runTool, treeBytes } from "../../../../runtime/data/tools.ts";
import type { OrderOf } from "../../../../state/data/records.ts";
import type { Plan } from "./answers.ts";
import { ownAbilities } from "./rsync-process.ts";

const LARGE_BYTES = 4 << 20;
/** A file that occupies less than this share of its length counts as sparse. */
const DENSE_SHARE = 0.9;
const BLOCK_BYTES = 512;
/** Without `./`, rsync would take a name that begins with `#` or `;` for a comment. */
const FOLDER_SIZES = String.raw`cd "$0" && sed -z 's|^|./|' "$1" >"$2.names" &&
  { xargs -0r stat --printf '%s %b %n\0' <"$2.names" 2>/dev/null; echo $? >&5; } | cat >"$2"`;
const FILE_SIZE = String.raw`if [ -s "$1" ]; then stat --printf '%s %b .\0' "$0"; fi >"$2"`;
const VANISHED_EXIT = 123;

/** A part, as the source offers it to one reader. */
export interface Offer {
  readonly from: OrderOf<"serve">["from"];
  readonly place: Place;
  /** The folder with the files of the last plan, in one list for each pass. */
  readonly lists: string;
}

export async function offeredData({
  from,
  place,
}: Offer): Promise<{ readonly path: string; readonly kind: DataKind }> {
  if (from !== "capture") return { path: place.live, kind: await requireSource(place) };
  await requireCapture(place);
  const path = dataIn(captureFolder(place));
  return { path, kind: (await lstat(path)).isDirectory() ? "folder" : "file" };
}

/** Measures the data, and lists the files that have changed since a mark or generation. */
export async function makePlan(
  offer: Offer,
  since: string | null,
  signal: AbortSignal,
): Promise<Plan> {
  const { from, place, lists } = offer;
  const { path, kind } = await offeredData(offer);
  const mark = from === "capture" ? await requireCapture(place) : randomUUID();
  const abilities = await ownAbilities(signal);
  const listChanges = async (): Promise<Plan["changes"]> => {
    const names = await changedNames(offer, since, mark, signal);
    if (names === null) return null;
    await makeFolder(place, lists);
    const [script, sizes] = [kind === "folder" ? FOLDER_SIZES : FILE_SIZE, join(lists, "sizes")];
    // The script prints the exit code of xargs, so that a vanished file differs from a full disk.
    const exit = Number(
      await runTool(["sh", "-c", `exec 5>&1; ${script}`, path, names, sizes], signal),
    );
    if (exit !== 0 && (exit !== VANISHED_EXIT || from !== "live")) return null;
    return splitBySize(sizes, lists);
  };
  // Lists only save time, and data must be able to leave a disk that has no room for them.
  const listing = listChanges().catch(() => null);
  const measuring = treeBytes(path, signal);
  await Promise.allSettled([listing, measuring]);
  signal.throwIfAborted();
  return {
    kind,
    abilities,
    hasSelinux: hasSelinux(),
    bytes: await measuring,
    mark,
    changes: await listing,
  };
}

async function changedNames(
  { from, place }: Offer,
  since: string | null,
  mark: string,
  signal: AbortSignal,
): Promise<string | null> {
  if (from === "live") await markLive(place, mark, signal);
  if (since === null) return null;
  if (from === "live") return changedBetweenMarks(place, [since, mark], signal);
  return (from === "stopped" ? changedSinceMark : changedSinceGeneration)(place, since, signal);
}

async function splitBySize(sizes: string, lists: string): Promise<Plan["changes"]> {
  const changes = { changed: { files: 0, bytes: 0 }, large: { files: 0, bytes: 0 } };
  for (const pass of Object.keys(changes)) await writeFile(join(lists, pass), "");
  let rest = "";
  // Latin-1 keeps the bytes of names that are not UTF-8.
  for await (const chunk of createReadStream(sizes, "latin1")) {
    const entries = `${rest}${chunk}`.split("\0");
    rest = entries.pop() ?? "";
    const names = { changed: "", large: "" };
    for (const entry of entries) {
      const [length = 0, blocks = 0] = entry.split(" ", 2).map(Number);
      const bytes = Math.min(length, blocks * BLOCK_BYTES);
      const pass = length >= LARGE_BYTES && bytes >= DENSE_SHARE * length ? "large" : "changed";
      changes[pass].files += 1;
      changes[pass].bytes += bytes;
      names[pass] += `${entry.slice(entry.indexOf("."))}\0`;
    }
    for (const [pass, text] of Object.entries(names))
      await appendFile(join(lists, pass), text, "latin1");
  }
  return changes;
}
