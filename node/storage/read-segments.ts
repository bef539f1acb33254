import { closeSync, fstatSync, fsyncSync, openSync, readdirSync, readSync } from "node:fs";
import { join } from "node:path";
import { scanSegment } from "./frames.ts";
import type { LogKey } from "./log-key.ts";
import { Damage, decodeRecord, type DiskRecord } from "./records.ts";
import { isSealedRecord, openRecord } from "./sealed-records.ts";
import { readTailMark } from "./tail-mark.ts";

/** The end of the log, where new records are added after the log was read. */
export interface Tail {
  /** The numbers of all segments, in ascending order. */
  readonly numbers: readonly number[];
  /** The number of the last segment with records. The next four fields describe this segment. */
  readonly number: number;
  /** The position in the file where the next record begins. */
  readonly at: number;
  /** The length of the file. */
  readonly bytes: number;
  readonly chain: number;
  readonly isClosed: boolean;
  /** The length of the blank segment that follows this one; null if there is none. */
  readonly blankBytes: number | null;
  /**
   * Where an unfinished write has left bytes. They must be replaced by zeros, from the byte `from`
   * to the end of the segment. Null if there are none.
   */
  readonly torn: { readonly number: number; readonly from: number } | null;
  /** Whether any record of the log is not sealed. */
  readonly hasPlainRecord: boolean;
}

const ENDING = ".wal";
const NAME = /^(\d{16})\.wal$/u;

export function nameOf(number: number): string {
  return `${String(number).padStart(16, "0")}${ENDING}`;
}

/** The numbers of the segments in a folder, ascending. Throws the system's error. */
export function segmentNumbers(folder: string): number[] {
  return readdirSync(folder)
    .flatMap((name) => NAME.exec(name)?.[1] ?? [])
    .map(Number)
    .toSorted((a, b) => a - b);
}

/**
 * Reads all segments, oldest first, and passes each record to `visit`. Changes nothing. Throws
 * Damage, or the system's error if a file cannot be opened or synced.
 */
export function readSegments(
  folder: string,
  logId: string,
  key: LogKey,
  visit: (record: DiskRecord, segment: number) => void,
): Tail {
  const numbers = segmentNumbers(folder);
  const marked = readTailMark(folder);
  let tail: Tail | null = null;
  let hasPlainRecord = false;
  for (const [at, number] of numbers.entries()) {
    const expected = (numbers[0] ?? 0) + at;
    if (number !== expected) throw new Damage(`segment ${expected} is missing`);
    const bytes = readFile(join(folder, nameOf(number)));
    const scan = scanSegment(bytes, logId, number, tail?.chain ?? null);
    if (scan.state === "blank") {
      tail = withBlank(tail, number, bytes.length, scan.isTorn);
      continue;
    }
    if (tail !== null && !tail.isClosed)
      throw new Damage(`segment ${tail.number} ends before segment ${number} begins`);
    if (tail?.blankBytes !== undefined && tail.blankBytes !== null)
      throw new Damage(`segment ${tail.number + 1} is blank, but segment ${number} is not`);
    for (const payload of scan.payloads) visit(decodeRecord(openRecord(payload, key)), number);
    hasPlainRecord ||= !scan.payloads.every(isSealedRecord);
    tail = {
      numbers,
      number,
      at: scan.end,
      bytes: bytes.length,
      chain: scan.chain,
      isClosed: scan.state === "closed",
      blankBytes: null,
      torn: scan.isTorn ? { number, from: scan.end } : null,
      hasPlainRecord,
    };
  }
  if (tail === null) throw new Damage("it has no segment");
  if (tail.isClosed && tail.blankBytes === null)
    throw new Damage(`segment ${tail.number + 1} is missing`);
  if (marked > tail.number)
    throw new Damage(`segment ${marked} had records, but is blank or missing`);
  return tail;
}

function withBlank(tail: Tail | null, number: number, bytes: number, isTorn: boolean): Tail {
  if (tail === null) throw new Damage(`segment ${number}, the oldest, is blank`);
  if (tail.blankBytes !== null)
    throw new Damage(`segments ${tail.number + 1} and ${number} are both blank`);
  if (!isTorn) return { ...tail, blankBytes: bytes };
  if (!tail.isClosed)
    throw new Damage(`segment ${number} was begun before segment ${tail.number} was closed`);
  return { ...tail, blankBytes: bytes, torn: { number, from: 0 } };
}

/**
 * Reads a whole file. Syncs it first, because a killed process may have left data in the cache that
 * never reached the disk.
 */
function readFile(path: string): Buffer {
  const fd = openSync(path, "r+");
  try {
    fsyncSync(fd);
    const bytes = Buffer.allocUnsafeSlow(fstatSync(fd).size);
    for (let at = 0; at < bytes.length;) {
      const count = readBytes(fd, bytes, at, path);
      if (count === 0) throw new Damage(`${path} ends at byte ${at}`);
      at += count;
    }
    return bytes;
  } finally {
    closeSync(fd);
  }
}

function readBytes(fd: number, bytes: Buffer, at: number, path: string): number {
  try {
    return readSync(fd, bytes, at, bytes.length - at, at);
  } catch (error) {
    throw new Damage(`the disk cannot read ${path} at byte ${at}: ${String(error)}`, {
      cause: error,
    });
  }
}
