import { crc32 } from "node:zlib";
import { Damage, NewerFormat } from "./records.ts";

/**
 * The bytes of a segment: one sector with its head, then records, then zeros.
 *
 *     segment   magic (8 bytes), format u32, chain u32, log id (16 bytes), number u64,
 *               bytes of the file u64, CRC u32
 *     record    magic u32, sector u32, length u32, zero sectors u32, chain u32, CRC of these u32,
 *               payload
 *
 * Each record begins in a new sector, so no sector has data of two writes. The chain is a CRC-32
 * over the payloads of this record and all records before it, also those in older segments. So the
 * chain shows whether a record is missing, repeated or out of date. The CRC of a record's head also
 * covers the log's id and the segment's number, so a head is valid only in its own place. An empty
 * record closes the segment. By then the next segment exists and is durable.
 *
 * A torn write is one that a crash left unfinished. The code assumes that a disk writes a sector
 * either completely or not at all. The file held zeros before, so a torn record has sectors that
 * are still zero. Its head says how many sectors of the complete record are zero. A record that
 * fails its checksum is torn if more sectors than that are zero, and damaged otherwise. If the head
 * itself is missing, the record is also torn, unless the head of another record follows. In that
 * case the record is damaged, because nothing is written after a torn record.
 */
export interface SegmentHead {
  readonly logId: string;
  readonly number: number;
  /** The chain up to the last record before this segment. */
  readonly chain: number;
  /** The length of the file. */
  readonly bytes: number;
}

export interface SegmentScan {
  /**
   * blank: no write to the segment was completed. closed: the log continues in the next segment.
   */
  readonly state: "blank" | "open" | "closed";
  /** The content of the records, as views into the scanned bytes. */
  readonly payloads: readonly Buffer[];
  readonly chain: number;
  /** The position in the file where the next record begins. */
  readonly end: number;
  /** Whether an unfinished write left bytes after `end`. */
  readonly isTorn: boolean;
}

export const SECTOR_BYTES = 512;
/** Where a record's payload begins in its first sector. */
export const FRAME_HEAD_BYTES = 24;

/** Format 1 is the same, but has no changes of the worker's checkpoint. */
const FORMAT = 2;
const SEGMENT_MAGIC = Buffer.from("orch-wal");
const SEGMENT_HEAD_BYTES = 52;
const RECORD_MAGIC = 0x6c_61_77_6f;
const LOG_ID_BYTES = 16;
const ZEROS = Buffer.alloc(64 * 1024);

/** How many bytes a record takes in the file if its payload has this length. */
export function frameBytes(payloadBytes: number): number {
  return Math.ceil((FRAME_HEAD_BYTES + payloadBytes) / SECTOR_BYTES) * SECTOR_BYTES;
}

/** The CRC seed for all record heads in a segment. It makes a head invalid in any other segment. */
export function placeOf(logId: string, number: number): number {
  const bytes = Buffer.alloc(LOG_ID_BYTES + 8);
  bytes.write(logId, "hex");
  bytes.writeBigUInt64LE(BigInt(number), LOG_ID_BYTES);
  return crc32(bytes);
}

/** Writes the first sector of a segment. */
export function putSegmentHead(into: Buffer, head: SegmentHead): void {
  into.fill(0, 0, SECTOR_BYTES);
  SEGMENT_MAGIC.copy(into);
  into.writeUInt32LE(FORMAT, 8);
  into.writeUInt32LE(head.chain, 12);
  into.write(head.logId, 16, LOG_ID_BYTES, "hex");
  into.writeBigUInt64LE(BigInt(head.number), 32);
  into.writeBigUInt64LE(BigInt(head.bytes), 40);
  into.writeUInt32LE(crc32(into.subarray(0, SEGMENT_HEAD_BYTES - 4)), SEGMENT_HEAD_BYTES - 4);
}

/**
 * Completes a record whose payload is already in its place in `frame`. `frame` has the length that
 * `frameBytes` returns, and is written at `offset` in the segment. Returns the record's chain.
 */
export function sealFrame(
  frame: Buffer,
  payloadBytes: number,
  place: number,
  offset: number,
  chain: number,
): number {
  const end = FRAME_HEAD_BYTES + payloadBytes;
  frame.fill(0, end);
  const after = crc32(frame.subarray(FRAME_HEAD_BYTES, end), chain);
  frame.writeUInt32LE(RECORD_MAGIC, 0);
  frame.writeUInt32LE(offset / SECTOR_BYTES, 4);
  frame.writeUInt32LE(payloadBytes, 8);
  frame.writeUInt32LE(zeroSectors(frame), 12);
  frame.writeUInt32LE(after, 16);
  frame.writeUInt32LE(crc32(frame.subarray(0, 20), place), 20);
  return after;
}

/**
 * Reads a whole segment. `chain` is the chain up to the last record before this segment; null if it
 * is the oldest segment. Throws Damage if anything is neither valid nor torn.
 */
export function scanSegment(
  bytes: Buffer,
  logId: string,
  number: number,
  chain: number | null,
): SegmentScan {
  try {
    return scan(bytes, logId, number, chain);
  } catch (error) {
    if (error instanceof Damage)
      throw new Damage(`segment ${number}: ${error.message}`, { cause: error });
    throw error;
  }
}

function scan(bytes: Buffer, logId: string, number: number, chain: number | null): SegmentScan {
  if (bytes.length === 0 || bytes.length % SECTOR_BYTES !== 0)
    throw new Damage(`its file is cut off at byte ${bytes.length}`);
  const place = placeOf(logId, number);
  const blank = (isTorn: boolean): SegmentScan => ({
    state: "blank",
    payloads: [],
    chain: chain ?? 0,
    end: 0,
    isTorn,
  });
  if (isZero(bytes, 0, bytes.length)) return blank(false);
  if (isZero(bytes, 0, SECTOR_BYTES)) {
    // One write contains the head of the segment and its first record. If the write is torn, that
    // record can exist without the head of the segment.
    refuseHeads(bytes, place, 2 * SECTOR_BYTES, 0);
    return blank(true);
  }
  const head = checkHead(bytes, logId, number, chain);
  const payloads: Buffer[] = [];
  let isClosed = false;
  let last = head.chain;
  let end = SECTOR_BYTES;
  for (;;) {
    const frame = readFrame(bytes, place, end, last);
    if (frame === null || frame === "torn") {
      if (isClosed && frame === "torn")
        throw new Damage(`something follows its end at byte ${end}`);
      if (payloads.length === 0) return blank(true);
      const isTorn = frame === "torn";
      return { state: isClosed ? "closed" : "open", payloads, chain: last, end, isTorn };
    }
    if (isClosed) throw new Damage(`a record follows its end at byte ${end}`);
    if (frame.payload.length > 0) payloads.push(frame.payload);
    else if (payloads.length === 0) throw new Damage("it is closed, but has no record");
    else isClosed = true;
    last = frame.chain;
    end += frameBytes(frame.payload.length);
  }
}

function checkHead(
  bytes: Buffer,
  logId: string,
  number: number,
  chain: number | null,
): SegmentHead {
  if (bytes.length < SECTOR_BYTES || bytes.compare(SEGMENT_MAGIC, 0, 8, 0, 8) !== 0)
    throw new Damage("its file does not begin with the head of a segment");
  const crc = crc32(bytes.subarray(0, SEGMENT_HEAD_BYTES - 4));
  const isIntact = bytes.readUInt32LE(SEGMENT_HEAD_BYTES - 4) === crc;
  const format = bytes.readUInt32LE(8);
  if (isIntact && format > FORMAT) {
    const known = `this orch reads only formats up to ${FORMAT}`;
    throw new NewerFormat(`segment ${number} of the log has format ${format}, but ${known}`);
  }
  if (!isIntact || !isZero(bytes, SEGMENT_HEAD_BYTES, SECTOR_BYTES))
    throw new Damage("its head fails its checksum");
  if (format === 0) throw new Damage("its format is unknown");
  const head: SegmentHead = {
    logId: bytes.toString("hex", 16, 16 + LOG_ID_BYTES),
    number: Number(bytes.readBigUInt64LE(32)),
    chain: bytes.readUInt32LE(12),
    bytes: Number(bytes.readBigUInt64LE(40)),
  };
  if (head.logId !== logId)
    throw new Damage("it belongs to the log of another data folder (log.id differs)");
  if (head.number !== number) throw new Damage(`its file holds segment ${head.number}`);
  if (head.bytes !== bytes.length)
    throw new Damage(`its file has ${bytes.length} bytes, but was made with ${head.bytes}`);
  if (chain !== null && head.chain !== chain)
    throw new Damage("it does not continue the one before it");
  return head;
}

interface Frame {
  readonly payload: Buffer;
  readonly chain: number;
}

/**
 * Reads the record at `at`. Returns null if only zeros follow, and "torn" if a crash has
 * interrupted the write.
 */
function readFrame(bytes: Buffer, place: number, at: number, chain: number): Frame | "torn" | null {
  if (isZero(bytes, at, at + SECTOR_BYTES)) {
    if (isZero(bytes, at, bytes.length)) return null;
    refuseHeads(bytes, place, at + SECTOR_BYTES, at);
    return "torn";
  }
  if (!isFrameHead(bytes, place, at))
    throw new Damage(`the head of a record at byte ${at} is damaged`);
  const length = bytes.readUInt32LE(at + 8);
  const end = at + frameBytes(length);
  if (end > bytes.length) throw new Damage(`the record at byte ${at} goes beyond the file`);
  const payload = bytes.subarray(at + FRAME_HEAD_BYTES, at + FRAME_HEAD_BYTES + length);
  const padding = at + FRAME_HEAD_BYTES + length;
  const written = bytes.readUInt32LE(at + 16);
  if (crc32(payload, chain) === written && isZero(bytes, padding, end))
    return { payload, chain: written };
  const zeros = zeroSectors(bytes.subarray(at, end));
  if (zeros > bytes.readUInt32LE(at + 12) && isZero(bytes, end, bytes.length)) return "torn";
  throw new Damage(`the record at byte ${at} fails its checksum`);
}

function isFrameHead(bytes: Buffer, place: number, at: number): boolean {
  return (
    bytes.readUInt32LE(at) === RECORD_MAGIC &&
    bytes.readUInt32LE(at + 4) === at / SECTOR_BYTES &&
    bytes.readUInt32LE(at + 20) === crc32(bytes.subarray(at, at + 20), place)
  );
}

/**
 * Throws Damage if a record begins at `from` or later. In that case the missing head at `lost` is
 * not the result of a torn write, because nothing is written after a torn record.
 */
function refuseHeads(bytes: Buffer, place: number, from: number, lost: number): void {
  for (let at = from; at + SECTOR_BYTES <= bytes.length; at += SECTOR_BYTES) {
    if (isFrameHead(bytes, place, at))
      throw new Damage(`byte ${lost} is zero, but a record follows at byte ${at}`);
  }
}

/**
 * How many sectors of a record contain only zeros. The first sector never does, because it has the
 * record's head.
 */
function zeroSectors(frame: Buffer): number {
  let zeros = 0;
  for (let at = SECTOR_BYTES; at < frame.length; at += SECTOR_BYTES)
    if (frame[at] === 0 && isZero(frame, at, at + SECTOR_BYTES)) zeros++;
  return zeros;
}

/** Whether all bytes of a range are zero. The range may extend past the end of the buffer. */
function isZero(bytes: Buffer, from: number, to: number): boolean {
  const end = Math.min(to, bytes.length);
  for (let at = from; at < end; at += ZEROS.length) {
    const length = Math.min(ZEROS.length, end - at);
    if (bytes.compare(ZEROS, 0, length, at, at + length) !== 0) return false;
  }
  return true;
}
