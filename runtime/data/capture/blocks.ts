import { constants, createReadStream, readSync } from "node:fs";
import { type FileHandle, open, readlink, unlink } from "node:fs/promises";
import { codeOf } from "../../../lib/errors.ts";

/*
 * This file compares live files with their copies. rsync would hash or rewrite the whole of a large
 * file, which takes three times as long. Names are bytes, because they need not be UTF-8.
 */

export interface Trees {
  readonly live: string;
  readonly copy: string;
  /** Blocking reads of cached files take a third of the time, but could outlast a pause's limit. */
  readonly mayBlock: boolean;
}

interface Entry {
  readonly inode: bigint;
  readonly name: Buffer;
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
  const reader = newReader(trees);
  for await (const { inode, name } of files) {
    const path = pathOf(trees.copy, name);
    await withFile(path, "r+", async (copy) => {
      const isPatched = await withFile(pathOf(trees.live, name), "r", async (live) => {
        const [wanted, had] = await Promise.all([live.stat({ bigint: true }), copy.stat()]);
        // The other names of the copy may be separate files by now.
        if (wanted.ino !== inode || had.nlink > 1) return false;
        const size = Number(wanted.size);
        if (had.size !== size) await copy.truncate(size);
        for await (const [at, bytes] of differences(live, copy, size, reader, signal))
          for (let done = 0; done < bytes.length;)
            done += (await copy.write(bytes, done, bytes.length - done, at + done)).bytesWritten;
        return true;
      });
      if (!isPatched) await unlink(path);
      return isPatched;
    });
  }
}

/** Whether each listed file has the same content as its copy. */
export async function areEqual(
  trees: Trees,
  entries: string,
  signal: AbortSignal,
): Promise<boolean> {
  const reader = newReader(trees);
  for await (const { name } of filesIn(entries, signal)) {
    const isEqual = await withFile(pathOf(trees.copy, name), "r", (copy) =>
      withFile(pathOf(trees.live, name), "r", async (live) => {
        const [{ size }, had] = await Promise.all([live.stat(), copy.stat()]);
        if (size !== had.size) return false;
        return (await differences(live, copy, size, reader, signal).next()).done === true;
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

/** Yields the position and the live content of each run of blocks that differ. */
async function* differences(
  live: FileHandle,
  copy: FileHandle,
  size: number,
  [wanted, had, mayBlock]: Reader,
  signal: AbortSignal,
): AsyncGenerator<readonly [number, Buffer]> {
  for (let [position, chunk] = [0, 1]; position < size; chunk++) {
    signal.throwIfAborted();
    const read = async (file: FileHandle, buffer: Buffer): Promise<number> =>
      mayBlock && chunk % BLOCKING_READS !== 0
        ? readSync(file.fd, buffer, { position })
        : (await file.read(buffer, { position })).bytesRead;
    const length = Math.min(...(await Promise.all([read(live, wanted), read(copy, had)])));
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
  path: Buffer,
  flags: "r" | "r+",
  use: (file: FileHandle) => Promise<boolean>,
): Promise<boolean> {
  const named = await open(path, O_PATH | constants.O_NOFOLLOW).catch((error: unknown) => {
    if (["ENOENT", "ENOTDIR", "ELOOP"].includes(codeOf(error) ?? "")) return null;
    throw error;
  });
  if (named === null) return false;
  try {
    const link = `/proc/self/fd/${named.fd}`;
    const [stats, real] = await Promise.all([named.stat(), readlink(link, "buffer")]);
    if (!stats.isFile() || !real.equals(path)) return false;
    const file = await open(link, flags);
    try {
      return await use(file);
    } finally {
      await file.close();
    }
  } finally {
    await named.close();
  }
}

function pathOf(root: string, name: Buffer): Buffer {
  return name.length === 0 ? Buffer.from(root) : Buffer.concat([Buffer.from(`${root}/`), name]);
}

async function* filesIn(entries: string, signal: AbortSignal): AsyncIterable<Entry> {
  let rest = "";
  for await (const chunk of createReadStream(entries, "latin1")) {
    const lines = (rest + String(chunk)).split("\0");
    rest = lines.pop() ?? "";
    for (const line of lines) {
      signal.throwIfAborted();
      const [, inode, name = ""] = /^f (\d+) [^ ]+ (.*)$/su.exec(line) ?? [];
      if (inode !== undefined) yield { inode: BigInt(inode), name: Buffer.from(name, "latin1") };
    }
  }
}
