import { createReadStream } from "node:fs";
import { rm, stat, statfs, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { z } from "zod";
import { machineUptimeMs } from "../clock.ts";
import { bootId } from "../local/boot-id.ts";
import type { Place } from "./places.ts";
import { canConfine } from "./rsync.ts";
import { makeFolder } from "./store.ts";
import { flush, jsonOrNull, runTool } from "./tools.ts";

/*
 * A listing is a folder that describes live data. `all` has a sorted entry for each file, and
 * `settled` has those that are sure to be different after any later write. `linked` is empty unless
 * the data has hard links.
 *
 * Each step is one script, because the steps run while a database is paused, and on a busy machine
 * Node.js needs a tenth of a second to start a program.
 */

/** The type, inode, ctime and name. No program can set a ctime. */
const ENTRY = String.raw`%y %i %C@ %P\0`;
/** In a script whose `$0` is the folder of a listing. */
const SORT = 'sort -z -S 32M -T "$0"';
/** Two writes within this time may leave the same ctime. */
export const SETTLE_MS = 2_000;
const CLOCK_JUMP_MS = 1_000;
export const EXT4 = 0xef53;
/** On ext4, XFS, btrfs and F2FS, the first write through mmap after a flush changes the ctime. */
const RELIABLE_TYPES: ReadonlySet<number> = new Set([EXT4, 0x58465342, 0x9123683e, 0xf2f52010]);

const momentSchema = z.object({ boot: z.string(), dateMs: z.number(), uptimeMs: z.number() });
export type Moment = Readonly<z.infer<typeof momentSchema>>;

export function thisMoment(): Moment {
  return { boot: bootId(), dateMs: Date.now(), uptimeMs: machineUptimeMs() };
}

/** Null unless the listing is complete. */
export function momentOf(folder: string): Promise<Moment | null> {
  return jsonOrNull(join(folder, "moment"), momentSchema);
}

/** Reads a file of entries. Names are in Latin-1, which keeps bytes that are not UTF-8. */
export async function* entriesIn(
  file: string,
): AsyncIterable<Readonly<Record<"type" | "inode" | "name", string>>> {
  let rest = "";
  for await (const chunk of createReadStream(file, "latin1")) {
    const lines = (rest + String(chunk)).split("\0");
    rest = lines.pop() ?? "";
    for (const line of lines) {
      const [, type = "", inode = "", name = ""] = /^(.) (\d+) [^ ]+ (.*)$/su.exec(line) ?? [];
      yield { type, inode, name };
    }
  }
}

/** Flushes and lists data that may be in use. Returns the moment before the flush. */
export async function listRunning(
  place: Place,
  folder: string,
  signal: AbortSignal,
): Promise<Moment> {
  const flushed = thisMoment();
  await flush(place.live, signal);
  // find fails if a file vanishes. What it leaves out counts as changed later.
  await list(place, folder, flushed, signal, [0, 1]);
  return flushed;
}

/** Lists the live data into `folder`. The data must have been flushed after `flushed`. */
export async function list(
  place: Place,
  folder: string,
  flushed: Moment,
  signal: AbortSignal,
  goodExits: readonly number[] = [0],
): Promise<void> {
  const [all, settled, moment] = [
    join(folder, "all"),
    join(folder, "settled"),
    join(folder, "moment"),
  ];
  await makeFolder(place, folder);
  await rm(moment, { force: true });
  const isOld = ["!", "-newerct", `@${(flushed.dateMs - SETTLE_MS) / 1000}`];
  const prints = ["-fprintf", all, ENTRY, ...isOld, "-fprintf", settled, ENTRY];
  prints.push(",", "!", "-type", "d", "-links", "+1", "-fprintf", join(folder, "linked"), "x");
  const script = `find "$@"; found=$?
    for file in "$0/all" "$0/settled"; do ${SORT} -o "$file" "$file" || exit 2; done; exit $found`;
  await runTool(["sh", "-c", script, folder, place.live, ...prints], signal, goodExits);
  await writeFile(moment, JSON.stringify(flushed));
}

/** Whether the listing is complete, and every write since then shows in a new one. */
export async function isReliable(place: Place, folder: string): Promise<boolean> {
  const [before, now] = [await momentOf(folder), thisMoment()];
  if (before?.boot !== now.boot) return false;
  const jumpMs = now.dateMs - before.dateMs - (now.uptimeMs - before.uptimeMs);
  if (Math.abs(jumpMs) > CLOCK_JUMP_MS) return false;
  const { type } = await statfs(place.live, { bigint: true });
  return RELIABLE_TYPES.has(Number(BigInt.asUintN(32, type))) && canConfine();
}

/** Writes the entries of `newer` that may have changed since `older` to the file `output`. */
export async function writeChanges(
  older: string,
  newer: string,
  output: string,
  signal: AbortSignal,
): Promise<void> {
  const files = [join(older, "settled"), join(newer, "all")];
  await runTool(["sh", "-c", 'exec comm -z -13 "$1" "$2" > "$0"', output, ...files], signal);
}

/** Whether the live data still has exactly the entries of the listing. */
export async function isCurrent(
  place: Place,
  folder: string,
  signal: AbortSignal,
): Promise<boolean> {
  // If find or sort fails, entries are missing, and so they differ.
  const script = `find "$1" -printf "$2" | ${SORT} | comm -z -3 - "$0/all" > "$3"`;
  const differences = join(dirname(folder), "differences");
  await runTool(["sh", "-c", script, folder, place.live, ENTRY, differences], signal);
  return (await stat(differences)).size === 0;
}

/** Whether two listings exist, and have the same entries. */
export async function areAlike(one: string, other: string, signal: AbortSignal): Promise<boolean> {
  const files = [join(one, "all"), join(other, "all")];
  const [first, second] = (await runTool(["sha256sum", "-z", ...files], signal, [0, 1])).split(
    "\0",
  );
  return first?.slice(0, 64) === second?.slice(0, 64);
}
