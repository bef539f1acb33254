import * as fs from "node:fs";
import { realpath, unlink } from "node:fs/promises";
import { promisify } from "node:util";
import { codeOf } from "../../../lib/errors.ts";
import { entriesIn } from "../listing.ts";
import { runTool } from "../tools.ts";

/*
 * This file compares live files with their copies. rsync would hash or rewrite the whole of a large
 * file, which takes three times as long.
 */

export interface Trees {
  readonly live: string;
  readonly copy: string;
  /** Blocking calls on cached files are several times faster, but could outlast a pause's limit. */
  readonly mayBlock: boolean;
}

interface Entry {
  readonly inode: string;
  readonly name: string;
}

interface Calls {
  readonly open: (path: Buffer | string, flags: number | string) => number | Promise<number>;
  readonly stat: (file: number, how: { bigint: true }) => fs.BigIntStats | Promise<fs.BigIntStats>;
  readonly close: (file: number) => void | Promise<void>;
}

type Reader = readonly [live: Buffer, copy: Buffer, mayBlock: boolean];

const CHUNK_BYTES = 1024 * 1024;
/** Two such chunks fit the processor's cache. */
const BLOCKING_CHUNK_BYTES = 256 * 1024;
/** One read in so many does not block, so that signals and timers get their turn. */
const BLOCKING_READS = 32;
const FILES_AT_ONCE = 4;
const BLOCK_BYTES = 4096;
/** Linux's flag for a handle that only names a file. Opening a device or a fifo has effects. */
const O_PATH = 0o10000000;
/** Node.js cannot skip holes, so cp writes a file anew that is this long, and mostly holes. */
const SPARSE = { bytes: 16 * 1024 * 1024, factor: 10 } as const;

const [read, write, truncate] = [promisify(fs.read), promisify(fs.write), promisify(fs.ftruncate)];
const BLOCKING: Calls = { open: fs.openSync, stat: fs.fstatSync, close: fs.closeSync };
const WAITING: Calls = {
  open: promisify(fs.open),
  stat: promisify(fs.fstat),
  close: promisify(fs.close),
};

/**
 * Gives the copy of each listed file the live content, or deletes the copy. It creates no file, and
 * sets no times. `entries` is a file in the form of a listing.
 */
export async function patchFiles(
  trees: Trees,
  entries: string,
  signal: AbortSignal,
): Promise<void> {
  const files = filesIn(entries, signal);
  const workers = Array.from({ length: FILES_AT_ONCE }, () => patchEach(trees, files, signal));
  await Promise.allSettled(workers);
  await Promise.all(workers);
}

async function patchEach(
  trees: Trees,
  files: AsyncIterable<Entry>,
  signal: AbortSignal,
): Promise<void> {
  const [reader, calls] = [newReader(trees), trees.mayBlock ? BLOCKING : WAITING];
  for await (const { inode, name } of files)
    await withFile(calls, pathOf(trees.copy, name), "r+", async (copy, had) => {
      const isPatched = await withFile(
        calls,
        pathOf(trees.live, name),
        "r",
        async (live, wanted) => {
          // The other names of the copy may be separate files by now.
          if (String(wanted.ino) !== inode || had.nlink > 1) return false;
          const size = Number(wanted.size);
          if (size > SPARSE.bytes && size > SPARSE.factor * 512 * Number(wanted.blocks)) {
            const handles = await realpath("/proc/self/fd");
            await runTool(["cp", "--", `${handles}/${live}`, `${handles}/${copy}`], signal);
            return true;
          }
          if (had.size !== wanted.size) await truncate(copy, size);
          for await (const [at, bytes] of differences(live, copy, size, reader, signal))
            for (let done = 0; done < bytes.length;)
              done += (await write(copy, bytes, done, bytes.length - done, at + done)).bytesWritten;
          return true;
        },
      );
      if (!isPatched) await unlink(pathOf(trees.copy, name));
      return isPatched;
    });
}

/** Whether each listed file has the same content as its copy. */
export async function areEqual(
  trees: Trees,
  entries: string,
  signal: AbortSignal,
): Promise<boolean> {
  const [reader, calls] = [newReader(trees), trees.mayBlock ? BLOCKING : WAITING];
  for await (const { name } of filesIn(entries, signal)) {
    const isEqual = await withFile(calls, pathOf(trees.copy, name), "r", (copy, had) =>
      withFile(calls, pathOf(trees.live, name), "r", async (live, { size }) => {
        if (size !== had.size) return false;
        return (await differences(live, copy, Number(size), reader, signal).next()).done === true;
      }),
    );
    if (!isEqual) return false;
  }
  return true;
}

function newReader({ mayBlock }: Trees): Reader {
  const bytes = mayBlock ? BLOCKING_CHUNK_BYTES : CHUNK_BYTES;
  return [Buffer.alloc(bytes), Buffer.alloc(bytes), mayBlock];
}

/** Counted across files, so that many small ones let timers and aborts run too. */
let chunksRead = 0;

/** Yields the position and the live content of each run of blocks that differ. */
async function* differences(
  live: number,
  copy: number,
  size: number,
  [wanted, had, mayBlock]: Reader,
  signal: AbortSignal,
): AsyncGenerator<readonly [number, Buffer]> {
  for (let position = 0; position < size;) {
    const chunk = ++chunksRead;
    signal.throwIfAborted();
    const fill = async (file: number, buffer: Buffer): Promise<number> =>
      mayBlock && chunk % BLOCKING_READS !== 0
        ? fs.readSync(file, buffer, { position })
        : (await read(file, buffer, 0, buffer.length, position)).bytesRead;
    const length = Math.min(...(await Promise.all([fill(live, wanted), fill(copy, had)])));
    if (length === 0) return;
    const differs = (from: number, bytes: number): boolean => {
      const to = Math.min(length, from + bytes);
      return from < to && wanted.compare(had, from, to, from, to) !== 0;
    };
    for (let at = differs(0, length) ? 0 : length; at < length; at += BLOCK_BYTES) {
      const from = at;
      while (differs(at, BLOCK_BYTES)) at += BLOCK_BYTES;
      if (at > from) yield [position + from, wanted.subarray(from, Math.min(at, length))];
    }
    position += length;
  }
}

/** Returns false if the path is not a regular file, or leads through a link. */
async function withFile(
  calls: Calls,
  path: Buffer,
  flags: "r" | "r+",
  use: (file: number, stats: fs.BigIntStats) => Promise<boolean>,
): Promise<boolean> {
  await using files = new AsyncDisposableStack();
  const open = async (at: Buffer | string, how: number | string): Promise<number> =>
    files.adopt(await calls.open(at, how), calls.close);
  const named = await open(path, O_PATH | fs.constants.O_NOFOLLOW).catch((error: unknown) => {
    if (["ENOENT", "ENOTDIR", "ELOOP"].includes(codeOf(error) ?? "")) return null;
    throw error;
  });
  if (named === null) return false;
  const [link, stats] = [`/proc/self/fd/${named}`, await calls.stat(named, { bigint: true })];
  if (!stats.isFile() || !fs.readlinkSync(link, "buffer").equals(path)) return false;
  return await use(await open(link, flags), stats);
}

function pathOf(root: string, name: string): Buffer {
  return Buffer.concat([Buffer.from(root), Buffer.from(name && `/${name}`, "latin1")]);
}

async function* filesIn(entries: string, signal: AbortSignal): AsyncIterable<Entry> {
  for await (const entry of entriesIn(entries)) {
    signal.throwIfAborted();
    if (entry.type === "f") yield entry;
  }
}
