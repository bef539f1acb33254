import { createReadStream, existsSync } from "node:fs";
import { access, constants, stat } from "node:fs/promises";
import { dirname } from "node:path";
import { pipeline } from "node:stream";
import { createGunzip } from "node:zlib";
import { z } from "zod";
import { orNull } from "../../lib/errors.ts";

/*
 * The files of Docker's log driver `json-file`. A full disk or a loss of power can tear an entry.
 * The engine then silently leaves out all later entries, so orch reads such files itself.
 */

/** Quotes within an entry are escaped, so these bytes occur only where an entry begins. */
const ENTRY_START = Buffer.from('{"log":"');
const LINE_END = 10;
const CHUNK_BYTES = 256 * 1024;

const MAX_SCANS = 5_000;
/** What is known about each file. `wholeBytes` is the length of its complete lines. */
const scans = new Map<string, { size: number; wholeBytes: number; isTorn: boolean }>();

const entrySchema = z.object({ log: z.string(), stream: z.string(), time: z.string() });
export type JsonEntry = z.infer<typeof entrySchema>;

/** Podman also calls its log driver `json-file`, but writes another format under another name. */
export function isJsonFile(logPath: string | undefined): logPath is string {
  return logPath?.endsWith("-json.log") === true;
}

/** The files that the engine has rotated, and then the current one. */
export function filesOf(logPath: string): string[] {
  const files = [logPath];
  for (;;) {
    const plain = `${logPath}.${files.length}`;
    const found = [plain, `${plain}.gz`].find((path) => existsSync(path));
    if (found === undefined) return files;
    files.unshift(found);
  }
}

/** Looks at the files of one container, possibly several times. */
export class TornLog {
  #last = { version: "", isTorn: false };

  /**
   * Returns the whole entries if one is torn, but none if the files are as they were at the last
   * call. `unreadable`: the engine is on another machine, or this process is not root.
   */
  async look(logPath: string): Promise<AsyncIterable<JsonEntry> | "whole" | "unreadable"> {
    try {
      await access(logPath, constants.R_OK);
      const { size, mtimeMs } = await stat(logPath);
      const version = `${size} ${mtimeMs}`;
      if (version === this.#last.version) return this.#last.isTorn ? entriesOf([]) : "whole";
      const files = filesOf(logPath);
      this.#last = { version, isTorn: (await Promise.all(files.map(isTorn))).includes(true) };
      return this.#last.isTorn ? entriesOf(files) : "whole";
    } catch {
      return "unreadable";
    }
  }
}

/** Scans only what was written since the last scan of the file, also after its rotation. */
async function isTorn(path: string): Promise<boolean> {
  const { ino, birthtimeMs, size } = await stat(path);
  const key = `${dirname(path)} ${ino} ${birthtimeMs}`;
  const known = scans.get(key);
  const scan =
    known !== undefined && known.size <= size
      ? { ...known }
      : { size: -1, wholeBytes: 0, isTorn: false };
  if (scan.isTorn || scan.size === size) return scan.isTorn;
  for await (const lines of wholeLines([path], path.endsWith(".gz") ? 0 : scan.wholeBytes)) {
    scan.isTorn ||= hasTornEntry(lines);
    scan.wholeBytes += lines.length;
  }
  scans.set(key, { ...scan, size });
  const [oldest = ""] = scans.keys();
  if (scans.size > MAX_SCANS) scans.delete(oldest);
  return scan.isTorn;
}

function hasTornEntry(lines: Buffer): boolean {
  for (let at = lines.indexOf(ENTRY_START, 1); at !== -1; at = lines.indexOf(ENTRY_START, at + 1))
    if (lines[at - 1] !== LINE_END) return true;
  return false;
}

async function* entriesOf(files: readonly string[]): AsyncGenerator<JsonEntry> {
  for await (const lines of wholeLines(files)) {
    for (const line of lines.toString().split("\n")) {
      // The entry that follows a torn one is on the same line.
      const text = line.slice(Math.max(0, line.lastIndexOf(ENTRY_START.toString())));
      const entry = text === "" ? null : orNull(() => entrySchema.parse(JSON.parse(text)));
      if (entry !== null) yield entry;
    }
  }
}

/** Yields the content of the files in pieces that end with a line end. */
async function* wholeLines(files: readonly string[], start = 0): AsyncGenerator<Buffer> {
  for (const path of files) {
    const file = createReadStream(path, { start, highWaterMark: CHUNK_BYTES });
    const chunks: AsyncIterable<Buffer> = path.endsWith(".gz")
      ? pipeline(file, createGunzip(), () => undefined)
      : file;
    let rest = Buffer.of();
    for await (const chunk of chunks) {
      const all = Buffer.concat([rest, chunk]);
      const end = all.lastIndexOf(LINE_END) + 1;
      // No entry is this long, so only the end of a damaged stretch is kept.
      rest = all.subarray(Math.max(end, all.length - CHUNK_BYTES));
      yield all.subarray(0, end);
    }
  }
}
