import {
  close as closeFile,
  constants,
  fsyncSync,
  openSync,
  closeSync,
  readdirSync,
  write,
  fstatSync,
  rmSync,
  writeSync,
} from "node:fs";
import { open, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { syncFolder, syncFolderNow } from "../../io/files.ts";
import {
  FRAME_HEAD_BYTES,
  frameBytes,
  placeOf,
  putSegmentHead,
  sealFrame,
  SECTOR_BYTES,
} from "./frames.ts";
import { nameOf, type Tail } from "./read-segments.ts";
import { encodeRecord } from "./records.ts";
import type { DiskRecord, EncodedRecord } from "./records.ts";
import { moveTailMark } from "./tail-mark.ts";

/**
 * The files of the log: `<number>.wal`, one after the other. One of them is being written. After it
 * there may be a blank one, which is created in advance, filled with zeros and synced. So a write
 * only changes bytes that the file already has, and never the file's length or its place on the
 * disk. Each file is twice as long as the one before it, up to a limit, or as long as its first
 * record needs.
 *
 * A segment ends in this order: the next file exists and is durable, then an empty record closes
 * this segment, then the first record is written to the next one, together with its head. So after
 * a crash at any moment, a closed segment has a successor, an open one has at most a blank
 * successor, and a missing file is noticed. A segment is removed when the log no longer has any of
 * its entries. The oldest segment goes first, and each removal is durable before the next one.
 * The first write to a segment ends only when the tail mark (tail-mark.ts) names that segment.
 *
 * Each write is one pwrite to a file that was opened with O_DSYNC, on a thread of libuv's pool.
 * This is what `strace -f -e trace=openat,pwrite64,fsync,fdatasync,write` shows for two calls of
 * Disk.write:
 *
 *     8171  openat("0000000000000001.wal", O_WRONLY|O_DSYNC|O_CLOEXEC) = 22
 *     8171  write(1, "-- write 1 called")
 *     8175  pwrite64(22, "owal\2…", 512, 1024) = 512            on another thread
 *     8171  write(1, "-- write 1 resolved")
 *     8171  write(1, "-- write 2 called")                        does not fit into the segment
 *     8174  pwrite64(22, "owal\3…", 512, 1536) = 512            closes the segment
 *     8171  openat("0000000000000002.wal", O_WRONLY|O_DSYNC|O_CLOEXEC) = 23
 *     8175  pwrite64(23, "orch-wal\1…", 70656, 0) = 70656       the next segment
 *     …                                                          moves the tail mark
 *     8171  write(1, "-- write 2 resolved")
 */

const TEMPORARY = ".tmp";
const FIRST_BYTES = 64 * 1024;
const MAX_BYTES = 8 * 1024 * 1024;
const CHUNK = Buffer.alloc(256 * 1024);
/** Records up to this size are encoded in a buffer that is kept and reused. */
const SCRATCH_BYTES = 1024 * 1024;

/**
 * Creates the first segment of a log, with its first record, and syncs it. The caller must sync the
 * folder.
 */
export function createSegments(folder: string, logId: string, record: DiskRecord): void {
  const bytes = Buffer.alloc(FIRST_BYTES);
  const encoded = encodeRecord(record);
  putSegmentHead(bytes, { logId, number: 1, chain: 0, bytes: bytes.length });
  const frame = bytes.subarray(SECTOR_BYTES, SECTOR_BYTES + frameBytes(encoded.bytes));
  encoded.put(frame, FRAME_HEAD_BYTES);
  sealFrame(frame, encoded.bytes, placeOf(logId, 1), SECTOR_BYTES, 0);
  const fd = openSync(join(folder, nameOf(1)), "wx", 0o600);
  try {
    writeFully(fd, bytes, 0);
    fsyncSync(fd);
  } finally {
    closeSync(fd);
  }
}

/** Adds records to the log after it was read. Only one append may run at a time. */
export class Segments {
  readonly #folder: string;
  readonly #logId: string;
  #fd: number;
  #number: number;
  #at: number;
  #bytes: number;
  #chain: number;
  #isClosed: boolean;
  #place: number;
  #scratch: Buffer = Buffer.alloc(0);
  /**
   * Resolves to the length of the blank segment after the current one, as soon as that segment
   * exists. Resolves to null if it could not be created.
   */
  #blank: Promise<number | null>;
  /** The numbers of the existing segments, up to the current one. */
  readonly #numbers: number[];
  #removing: Promise<void> = Promise.resolve();
  #keepsAll = false;
  #mustTurn = false;

  /**
   * Prepares the log for new records after it was read. Clears what an unfinished write has left,
   * and makes the names of the files durable. Throws the system's error.
   */
  constructor(folder: string, logId: string, tail: Tail) {
    this.#folder = folder;
    this.#logId = logId;
    if (tail.torn !== null) clear(join(folder, nameOf(tail.torn.number)), tail.torn.from);
    for (const name of readdirSync(folder))
      if (name.endsWith(TEMPORARY)) rmSync(join(folder, name));
    // An earlier process may have been killed before the name of a new file reached the disk.
    syncFolderNow(folder);
    this.#number = tail.number;
    this.#at = tail.at;
    this.#bytes = tail.bytes;
    this.#chain = tail.chain;
    this.#isClosed = tail.isClosed;
    this.#place = placeOf(logId, tail.number);
    this.#numbers = tail.numbers.filter((number) => number <= tail.number);
    this.#fd = this.#open(tail.number);
    this.#blank = tail.blankBytes === null ? this.#prepare() : Promise.resolve(tail.blankBytes);
  }

  /** Moves the tail mark to the current segment. Rejects with the system's error. */
  markTail(): Promise<void> {
    return moveTailMark(this.#folder, this.#number);
  }

  /** Makes the next record begin a segment, so that all bytes before it can be removed. */
  turnNext(): void {
    this.#mustTurn = true;
  }

  /**
   * Adds a record to the log. When the record is durable, resolves to the number of its segment. If
   * a new segment must begin, writes the result of `beginning` there instead of `record`. Rejects
   * with the system's error. After an error nothing more may be appended.
   */
  async append(record: EncodedRecord, beginning: () => EncodedRecord): Promise<number> {
    const room = this.#bytes - this.#at - SECTOR_BYTES;
    const turns = this.#mustTurn || this.#isClosed || frameBytes(record.bytes) > room;
    this.#mustTurn = false;
    if (turns) await this.#turn(beginning());
    else await this.#write(this.#at, record);
    return this.#number;
  }

  /**
   * Removes the segments before this number, in the background. If that fails, the next start
   * removes the rest.
   */
  removeBefore(number: number): void {
    const [oldest] = this.#numbers;
    if (this.#keepsAll || oldest === undefined || oldest >= Math.min(number, this.#number)) return;
    this.#numbers.shift();
    this.#removing = this.#removing
      .then(async () => {
        if (this.#keepsAll) return;
        await rm(join(this.#folder, nameOf(oldest)));
        await syncFolder(this.#folder);
      })
      .then(
        () => this.removeBefore(number),
        () => {
          // This segment may still exist. Keep all later ones too, because a gap would count as
          // damage.
          this.#keepsAll = true;
        },
      );
  }

  /** Waits until no file is being created or removed. No append may be running. */
  async settle(): Promise<void> {
    await this.#blank;
    let last: Promise<void> | null = null;
    while (last !== this.#removing) {
      last = this.#removing;
      await last;
    }
  }

  /** Waits for the background work and closes the file. No append may be running. */
  async close(): Promise<void> {
    // Older releases notice a zeroed segment only by its blank successor.
    await this.settle();
    await closing(this.#fd);
  }

  /** Closes this segment and begins the next one with a record. */
  async #turn(record: EncodedRecord): Promise<void> {
    const number = this.#number + 1;
    const needed = 2 * SECTOR_BYTES + frameBytes(record.bytes);
    let bytes = await this.#blank;
    if (bytes === null || bytes < needed) {
      bytes = Math.max(needed, doubled(this.#bytes));
      await this.#makeBlank(number, bytes);
    }
    if (!this.#isClosed) await this.#write(this.#at, EMPTY_RECORD);
    const old = this.#fd;
    this.#fd = this.#open(number);
    await closing(old);
    this.#number = number;
    this.#numbers.push(number);
    this.#place = placeOf(this.#logId, number);
    this.#bytes = bytes;
    this.#isClosed = false;
    this.#at = SECTOR_BYTES;
    await this.#write(0, record);
    await this.markTail();
    this.#blank = this.#prepare();
  }

  /**
   * Writes a record at `#at`. If `from` is less than `#at`, the segment's head is written before
   * the record.
   */
  async #write(from: number, record: EncodedRecord): Promise<void> {
    const headBytes = this.#at - from;
    const end = headBytes + frameBytes(record.bytes);
    const bytes = this.#room(end);
    if (headBytes > 0) {
      const head = { number: this.#number, chain: this.#chain, bytes: this.#bytes };
      putSegmentHead(bytes, { logId: this.#logId, ...head });
    }
    const frame = bytes.subarray(headBytes);
    record.put(frame, FRAME_HEAD_BYTES);
    this.#chain = sealFrame(frame, record.bytes, this.#place, this.#at, this.#chain);
    await writing(this.#fd, bytes, from);
    this.#at = from + end;
  }

  #room(bytes: number): Buffer {
    if (bytes > SCRATCH_BYTES) return Buffer.allocUnsafe(bytes);
    if (this.#scratch.length < bytes) this.#scratch = Buffer.allocUnsafeSlow(doubled(bytes));
    return this.#scratch.subarray(0, bytes);
  }

  #open(number: number): number {
    return openSync(join(this.#folder, nameOf(number)), constants.O_WRONLY | constants.O_DSYNC);
  }

  /**
   * Makes the next segment while this one is in use. If that fails, the write that needs the
   * segment tries again.
   */
  async #prepare(): Promise<number | null> {
    try {
      const bytes = doubled(this.#bytes);
      await this.#makeBlank(this.#number + 1, bytes);
      return bytes;
    } catch {
      return null;
    }
  }

  /**
   * Creates a blank segment with this number and makes it durable. It replaces a blank segment that
   * is too short.
   */
  async #makeBlank(number: number, bytes: number): Promise<void> {
    const path = join(this.#folder, nameOf(number));
    const temporary = `${path}${TEMPORARY}`;
    try {
      const file = await open(temporary, "w", 0o600);
      try {
        for (let at = 0; at < bytes;) {
          const length = Math.min(CHUNK.length, bytes - at);
          const { bytesWritten } = await file.write(CHUNK, 0, length, at);
          at += bytesWritten;
        }
        await file.sync();
      } finally {
        await file.close();
      }
      await rename(temporary, path);
      await syncFolder(this.#folder);
    } catch (error) {
      await rm(temporary, { force: true }).catch(() => {});
      throw error;
    }
  }
}

/** The record that closes a segment. */
const EMPTY_RECORD: EncodedRecord = { bytes: 0, put: () => {} };

function doubled(bytes: number): number {
  return Math.min(MAX_BYTES, 2 * bytes);
}

function writing(fd: number, bytes: Buffer, at: number): Promise<void> {
  return new Promise((resolve, reject) => {
    write(fd, bytes, 0, bytes.length, at, (error, written) => {
      if (error !== null) reject(error);
      else if (written === bytes.length) resolve();
      // Do not try to write the rest, because it is not known why the disk did not take it.
      else reject(new Error(`only ${written} of ${bytes.length} bytes were written`));
    });
  });
}

function closing(fd: number): Promise<void> {
  return new Promise((resolve) => {
    closeFile(fd, () => resolve());
  });
}

/** Fills the rest of a file with zeros, and syncs it. */
function clear(path: string, from: number): void {
  const fd = openSync(path, "r+");
  try {
    const { size } = fstatSync(fd);
    for (let at = from; at < size; at += CHUNK.length)
      writeFully(fd, CHUNK.subarray(0, Math.min(CHUNK.length, size - at)), at);
    fsyncSync(fd);
  } finally {
    closeSync(fd);
  }
}

function writeFully(fd: number, bytes: Uint8Array, from: number): void {
  for (let at = 0; at < bytes.length;) at += writeSync(fd, bytes, at, bytes.length - at, from + at);
}
