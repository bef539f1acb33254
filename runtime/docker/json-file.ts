import { createReadStream, existsSync } from "node:fs";
import { access, constants, stat } from "node:fs/promises";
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
      this.#last = { version, isTorn: await hasTornEntry(files) };
      return this.#last.isTorn ? entriesOf(files) : "whole";
    } catch {
      return "unreadable";
    }
  }
}

async function hasTornEntry(files: readonly string[]): Promise<boolean> {
  for await (const lines of wholeLines(files)) {
    for (let at = 0; at < lines.length; at = lines.indexOf(LINE_END, at) + 1) {
      const next = lines.indexOf(ENTRY_START, at + 1);
      if (next === -1) break;
      if (lines[next - 1] !== LINE_END) return true;
      at = next - 1;
    }
  }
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
async function* wholeLines(files: readonly string[]): AsyncGenerator<Buffer> {
  for (const path of files) {
    const file = createReadStream(path, { highWaterMark: CHUNK_BYTES });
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
