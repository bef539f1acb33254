import { mkdir, open, readdir, readFile, rm, statfs } from "node:fs/promises";
import { join } from "node:path";
import { z } from "zod";
import { keysOf } from "../../../lib/collections.ts";
import { orNull } from "../../../lib/errors.ts";
import { HOUR_MINUTES, hourOf, KINDS, surplusHours, type UsageTable } from "./table.ts";

/* The usage history on disk: a file for each hour, with a `Piece` in each line. */

const FILE_NAME = /^(\d{1,9})\.jsonl$/;
/** All series of a full table need about half of this. */
const MAX_FILE_BYTES = 16 << 20;
/** The last room on a disk is left to the Raft log. */
const MIN_FREE_BYTES = 64 << 20;

const pieceSchema = z.tuple([
  z.enum(keysOf(KINDS)),
  z.string(),
  z.array(z.tuple([z.int().min(0).lt(HOUR_MINUTES)], z.number().min(0).max(1e15))),
]);

/** Reads the day before `minute` into the table. Skips what is damaged, and never throws. */
export async function loadUsage(folder: string, table: UsageTable, minute: number): Promise<void> {
  const hours = await hoursIn(folder);
  const surplus = surplusHours(hours, hourOf(minute));
  for (const hour of hours.filter((each) => !surplus.includes(each))) {
    const text = await readFile(pathOf(folder, hour), "utf8").catch(() => "");
    for (const line of text.split("\n")) {
      const piece = line === "" ? null : orNull(() => pieceSchema.parse(JSON.parse(line)));
      if (piece === null) continue;
      const [kind, name, rows] = piece;
      for (const [offset, ...row] of rows)
        if (row.length === KINDS[kind].columns)
          table.put(kind, name, hour * HOUR_MINUTES + offset, row);
    }
  }
}

/**
 * Deletes old files, and appends the minutes from `first` to `last`. Calls `onSaved` with the last
 * minute of each hour that is done. Throws if the disk fails or is almost full.
 */
export async function saveUsage(
  folder: string,
  table: UsageTable,
  first: number,
  last: number,
  onSaved: (minute: number) => void,
): Promise<void> {
  for (const hour of surplusHours(await hoursIn(folder), hourOf(last)))
    await rm(pathOf(folder, hour), { force: true });
  await mkdir(folder, { recursive: true, mode: 0o700 });
  for (const hour of table.hours
    .filter((each) => each >= hourOf(first))
    .toSorted((a, b) => a - b)) {
    const { bavail, bsize } = await statfs(folder);
    if (bavail * bsize < MIN_FREE_BYTES) throw new Error(`the disk of ${folder} is almost full`);
    const lines = Array.from(table.pieces(hour, first, last), (piece) => JSON.stringify(piece));
    // The first line end closes a line that a loss of power has cut.
    if (lines.length > 0) await append(pathOf(folder, hour), `\n${lines.join("\n")}`);
    onSaved(Math.min(last, (hour + 1) * HOUR_MINUTES - 1));
  }
}

async function append(path: string, text: string): Promise<void> {
  const file = await open(path, "a", 0o600);
  try {
    const { size } = await file.stat();
    // Only a date that comes back to the same hour many times can fill a file.
    if (size + text.length <= MAX_FILE_BYTES) await file.appendFile(text);
  } finally {
    await file.close();
  }
}

async function hoursIn(folder: string): Promise<readonly number[]> {
  const names = await readdir(folder).catch(() => []);
  return names.flatMap((name) => FILE_NAME.exec(name)?.slice(1).map(Number) ?? []);
}

function pathOf(folder: string, hour: number): string {
  return join(folder, `${hour}.jsonl`);
}
