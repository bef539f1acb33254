import { appendFileSync, existsSync, writeFileSync } from "node:fs";
import type { FileHandle } from "node:fs/promises";
import { copyFile, open, rename, rm, stat, truncate } from "node:fs/promises";
import { join } from "node:path";
import { lastOf } from "../../io/batches.ts";
import { readFileText } from "../../io/files.ts";
import { pause } from "../../io/waits.ts";
import { MAX_LINE_CHARACTERS } from "../../lib/bytes/line-buffer.ts";
import { momentMs } from "../../lib/moment.ts";
import type { LogLine, LogOptions } from "../engine.ts";

/**
 * The limits of a task's output, which its processes append to the files `stdout` and `stderr`. A
 * full file is copied to another name and then emptied. Lines that are written between these two
 * steps are lost.
 */
export interface LogBound {
  /** When a file is longer than this, it is copied and emptied. */
  readonly maxBytes: number;
  /** How many files to keep for each stream, including the current one. At least 2. */
  readonly files: number;
}

/**
 * How often the driver calls `maintain`. The recorded time of a line may be late by up to this
 * much.
 */
export const MAINTAIN_MS = 2_000;
const FOLLOW_MS = 200;
const CHUNK_BYTES = 64 * 1024;
/** So many of the newest marks stay in memory. A reader of older lines gets theirs from disk. */
const RECENT_MARKS = 1_000;
/** A file with more marks is rotated, because dropping a mark would change the time of lines. */
const MAX_MARKS = 100_000;
const LINE_END = 10;

/** The length of a file at a change that `maintain` saw. */
interface Mark {
  readonly offset: number;
  readonly timeMs: number;
}

/** The position of a reader in one stream. */
interface Position {
  /**
   * The number of the file. It is the number of rotations that took place before the file was
   * begun.
   */
  file: number;
  offset: number;
}

/**
 * Reads a task's output and limits its size. Programs write lines without a time. So whenever a
 * file has changed, `maintain` records its length and the time of the change. A line gets the time
 * of the first change that included it. A read also makes such a record, so the time that it has
 * shown never changes.
 */
export class TaskLogs {
  readonly #streams: readonly StreamLog[];

  constructor(folder: string, bound: LogBound) {
    this.#streams = [
      new StreamLog(folder, "stdout", bound),
      new StreamLog(folder, "stderr", bound),
    ];
  }

  get mayBeRotated(): boolean {
    return this.#streams.some((stream) => stream.hasAllFiles);
  }

  /**
   * Records the times of new lines and rotates files that are too long. Errors, such as a full
   * disk, are ignored until the next call.
   */
  async maintain(): Promise<void> {
    for (const stream of this.#streams) await stream.maintain().catch(() => undefined);
  }

  /**
   * Yields the existing lines in the order of their times. With `follow`, it then waits for new
   * lines until the signal aborts or `state` returns "gone".
   */
  async *read(
    options: LogOptions,
    state: () => "running" | "ended" | "gone",
  ): AsyncGenerator<LogLine, void, undefined> {
    const places = this.#streams.map((stream) => ({ stream, at: stream.oldest() }));
    let { tail } = options;
    let sinceMs = options.since === null ? null : momentMs(options.since, Date.now());
    for (;;) {
      // Check the state before reading. If the task has ended by then, its last line is complete
      // even without a line end.
      const final = !options.follow || state() !== "running";
      const sources = places.map(({ stream, at }) => stream.lines(at, final));
      const lines = sinceOnly(merge(sources), sinceMs);
      yield* lastOf(lines, tail);
      // Both limits apply only to the lines that existed at the beginning.
      tail = null;
      sinceMs = null;
      if (!options.follow || options.signal.aborted || state() === "gone") return;
      await pause(FOLLOW_MS, options.signal);
    }
  }
}

class StreamLog {
  readonly #name: "stdout" | "stderr";
  readonly #path: string;
  readonly #bound: LogBound;
  /** The newest marks, oldest first. Each file has all its marks beside it. */
  #marks: Mark[];
  #markCount: number;
  #rotations = 0;
  /** Settles when the current rotation has ended. Null if no rotation is in progress. */
  #rotating: Promise<void> | null = null;

  constructor(folder: string, name: "stdout" | "stderr", bound: LogBound) {
    this.#name = name;
    this.#path = join(folder, name);
    this.#bound = bound;
    const marks = readMarks(this.#path);
    [this.#marks, this.#markCount] = [marks.slice(-RECENT_MARKS), marks.length];
  }

  get hasAllFiles(): boolean {
    return existsSync(this.#aged(this.#bound.files - 1));
  }

  /** The position before the oldest line that still exists. */
  oldest(): Position {
    return { file: this.#rotations - this.#bound.files + 1, offset: 0 };
  }

  async maintain(): Promise<void> {
    // A reader may add a later mark while the size is asked for.
    const [marked, rotations] = [this.#markedBytes, this.#rotations];
    const { size, mtimeMs } = await stat(this.#path);
    if (this.#rotating !== null || this.#rotations !== rotations) return;
    if (size < marked || size > this.#markedBytes)
      this.#mark({ offset: size, timeMs: Math.floor(mtimeMs) }, size < marked);
    if (size <= this.#bound.maxBytes && this.#markCount < MAX_MARKS) return;
    this.#rotating = this.#rotate();
    try {
      await this.#rotating;
    } finally {
      this.#rotating = null;
    }
  }

  get #markedBytes(): number {
    return this.#marks.at(-1)?.offset ?? 0;
  }

  #mark(mark: Mark, wasEmptied: boolean): void {
    this.#marks = [...(wasEmptied ? [] : this.#marks), mark].slice(-RECENT_MARKS);
    this.#markCount = wasEmptied ? 1 : this.#markCount + 1;
    const write = this.#markCount === 1 ? writeFileSync : appendFileSync;
    try {
      write(marksPath(this.#path), `${mark.offset} ${mark.timeMs}\n`);
    } catch {
      // On a full disk, the file must still be rotated.
    }
  }

  /** Returns the marks of the current file that cover all lines after `offset`. */
  #marksAfter(offset: number): readonly Mark[] {
    const firstOffset = this.#marks[0]?.offset ?? 0;
    if (this.#markCount === this.#marks.length || offset >= firstOffset) return this.#marks;
    return [...readMarks(this.#path).filter((each) => each.offset < firstOffset), ...this.#marks];
  }

  async #rotate(): Promise<void> {
    for (let age = this.#bound.files - 1; age > 1; age--) {
      await rename(this.#aged(age - 1), this.#aged(age)).catch(() => undefined);
      await this.#ageMarks(age);
    }
    // Delete the old copy instead of overwriting it, because a reader may still have it open.
    await rm(this.#aged(1), { force: true });
    await copyFile(this.#path, this.#aged(1));
    await truncate(this.#path, 0);
    await this.#ageMarks(1);
    this.#rotations += 1;
    [this.#marks, this.#markCount] = [[], 0];
  }

  async #ageMarks(age: number): Promise<void> {
    const to = marksPath(this.#aged(age));
    await rename(marksPath(this.#aged(age - 1)), to).catch(() => rm(to, { force: true }));
  }

  /**
   * Yields the lines after the position `at`, and moves `at` forward. With `final`, this includes a
   * last line without a line end. The files may be rotated in the meantime, because the reader may
   * be slow.
   */
  async *lines(at: Position, final: boolean): AsyncGenerator<LogLine, void, undefined> {
    const newest = this.#rotations;
    while (at.file <= newest) {
      await this.#rotating?.catch(() => undefined);
      const rotations = this.#rotations;
      const isUnchanged = (): boolean => this.#rotating === null && this.#rotations === rotations;
      const oldest = rotations - this.#bound.files + 1;
      if (at.file < oldest) Object.assign(at, { file: oldest, offset: 0 });
      const age = rotations - at.file;
      const handle = await open(this.#aged(age), "r").catch(() => null);
      try {
        // If the files were rotated in the meantime, this may be the wrong file. Open it again.
        if (!isUnchanged()) continue;
        const isValid = age > 0 ? (): boolean => true : isUnchanged;
        if (handle !== null)
          yield* this.#linesOf(handle, at, { final: final || age > 0, age, isValid });
      } finally {
        await handle?.close();
      }
      if (age > 0) Object.assign(at, { file: at.file + 1, offset: 0 });
      // If the file was rotated in the meantime, the rest of its lines is in the copy. So continue
      // there.
      else if (isUnchanged()) return;
    }
  }

  async *#linesOf(
    handle: FileHandle,
    at: Position,
    how: {
      readonly final: boolean;
      readonly age: number;
      /** Whether the file still has the content that it had when it was opened. */
      readonly isValid: () => boolean;
    },
  ): AsyncGenerator<LogLine, void, undefined> {
    const { size, mtimeMs } = await handle.stat();
    // If the file is shorter than before, an operator has emptied it. Then start at its beginning.
    if (size < at.offset && how.age === 0 && how.isValid()) at.offset = 0;
    // Every later reader must find these lines with the same times.
    if (how.age === 0 && how.isValid() && size > this.#markedBytes)
      this.#mark({ offset: size, timeMs: Math.floor(mtimeMs) }, false);
    const marks = how.age === 0 ? this.#marksAfter(at.offset) : readMarks(this.#aged(how.age));
    let mark = 0;
    let pieces: Buffer[] = [];
    let length = 0;
    const add = (piece: Buffer): void => {
      pieces.push(piece);
      length += piece.length;
    };
    const take = (): LogLine => {
      const text = Buffer.concat(pieces)
        .toString("utf8")
        .replace(/\r?\n$/u, "");
      at.offset += length;
      pieces = [];
      length = 0;
      while ((marks[mark]?.offset ?? Infinity) < at.offset) mark += 1;
      return { stream: this.#name, timeMs: marks[mark]?.timeMs ?? Math.floor(mtimeMs), text };
    };
    for (let position = at.offset; position < size;) {
      const chunk = Buffer.alloc(Math.min(CHUNK_BYTES, size - position));
      const { bytesRead } = await handle.read(chunk, 0, chunk.length, position);
      if (!how.isValid()) return;
      if (bytesRead === 0) break;
      position += bytesRead;
      let data = chunk.subarray(0, bytesRead);
      for (let end = data.indexOf(LINE_END); end !== -1; end = data.indexOf(LINE_END)) {
        add(data.subarray(0, end + 1));
        data = data.subarray(end + 1);
        yield take();
      }
      if (data.length > 0) add(data);
      if (length > MAX_LINE_CHARACTERS) yield take();
    }
    if (how.final && length > 0) yield take();
  }

  /** Returns the path of the file that was copied `age` rotations ago. 0 means the current file. */
  #aged(age: number): string {
    return age === 0 ? this.#path : `${this.#path}.${age}`;
  }
}

function marksPath(path: string): string {
  return `${path}.times`;
}

/** Leaves out a line that a crash has cut short. */
function readMarks(path: string): Mark[] {
  const lines = (readFileText(marksPath(path)) ?? "").matchAll(/^(\d+) (\d{13})$/gm);
  return Array.from(lines, ([, offset, timeMs]) => ({
    offset: Number(offset),
    timeMs: Number(timeMs),
  }));
}

/** Merges several sources of lines by time. Each source must be in order. */
async function* merge(
  sources: readonly AsyncGenerator<LogLine>[],
): AsyncGenerator<LogLine, void, undefined> {
  const heads = await Promise.all(sources.map((source) => source.next()));
  try {
    for (;;) {
      let first = -1;
      let firstLine: LogLine | null = null;
      for (const [index, head] of heads.entries()) {
        if (head.done === true || (firstLine !== null && firstLine.timeMs <= head.value.timeMs))
          continue;
        first = index;
        firstLine = head.value;
      }
      const source = sources[first];
      if (source === undefined || firstLine === null) return;
      yield firstLine;
      heads[first] = await source.next();
    }
  } finally {
    // Close the files, even if the reader stops early.
    for (const source of sources) await source.return(undefined);
  }
}

async function* sinceOnly(
  lines: AsyncGenerator<LogLine>,
  sinceMs: number | null,
): AsyncGenerator<LogLine, void, undefined> {
  let hasBegun = sinceMs === null;
  for await (const line of lines) {
    hasBegun ||= line.timeMs >= (sinceMs ?? 0);
    if (hasBegun) yield line;
  }
}
