import { crc32 } from "node:zlib";
import type { Entry, EntryKind, HardState } from "../../consensus/message.ts";
import type { LogBase, SnapshotMeta } from "../../consensus/snapshot.ts";
import type { CheckpointChange, WorkerCheckpoint } from "../../runtime/worker/checkpoint.ts";
import type { DiskStart, DiskTally, Identity, SeenDisk, SnapshotSum } from "../core/ports/disk.ts";

/**
 * The content of the log's records, as bytes. A record holds what one write changes. It consists of
 * parts, each with a kind and a length, and each kind occurs at most once. Integers are
 * little-endian. For checksums see frames.ts.
 *
 *     kind u32, length u32, body
 *
 *     1 begin        base index u64, base term u64, last index u64
 *     2 identity     JSON
 *     3 hard state   term u64, vote u64, commit u64
 *     4 worker       JSON
 *     5 marker       JSON
 *     6 compaction   base index u64, base term u64, dropped u64 (1: nothing of the log stays)
 *     7 entries      first index u64, then for each entry:
 *                    length of its data u32, kind u32, term u64, data
 *     8 starts       JSON
 *     9 tally        number of the write u64, then for each log holder whose disk was seen:
 *                    raft id u64, start u64, write u64
 *    10 changes      JSON: changes of the worker's checkpoint; only in a segment of format 2
 */
export interface DiskRecord {
  /**
   * The log before this record; null unless this is the first record of a segment. The first record
   * also repeats all other parts except the compaction and the entries, even if they have not
   * changed.
   */
  readonly begin: SegmentStart | null;
  readonly identity: Identity | null;
  readonly hardState: HardState | null;
  readonly compaction: Compaction | null;
  /** The marker of the snapshot that the compaction names. */
  readonly marker: Marker | null;
  readonly worker: WorkerCheckpoint | null;
  /** Instead of `worker`: how it differs from the one in the records before. */
  readonly workerChanges?: readonly CheckpointChange[];
  readonly starts: readonly DiskStart[] | null;
  readonly tally: DiskTally | null;
  readonly entries: readonly Entry[];
}

/**
 * The log before the first record of a segment. Its entries are in older segments, which may have
 * been removed.
 */
export interface SegmentStart {
  readonly base: LogBase;
  readonly last: number;
}

/** A LogCompaction without its snapshot, which is in the marker. */
export interface Compaction {
  readonly base: LogBase;
  readonly dropLog: boolean;
}

/**
 * Identifies the snapshot from which the node restores its state. The checksum identifies its exact
 * content.
 */
export interface Marker {
  readonly meta: SnapshotMeta;
  readonly sum: SnapshotSum;
}

/**
 * Thrown if bytes on the disk are not valid. The message follows "the log is damaged: " or "the
 * snapshot … is damaged: ".
 */
export class Damage extends Error {
  override name = "Damage";
}

/** Thrown if a part of the log is intact, but in a format that this version does not know. */
export class NewerFormat extends Error {
  override name = "NewerFormat";
}

/** A record that is ready to be written. */
export interface EncodedRecord {
  readonly bytes: number;
  /**
   * Writes the record to a buffer, from the position `at` on. Only this step copies the data of the
   * entries.
   */
  put(into: Buffer, at: number): void;
}

const BEGIN = 1;
const IDENTITY = 2;
const HARD_STATE = 3;
const WORKER = 4;
const MARKER = 5;
const COMPACTION = 6;
const ENTRIES = 7;
const STARTS = 8;
const TALLY = 9;
const WORKER_CHANGES = 10;

const PART_BYTES = 8;
const INTEGER_BYTES = 8;
const THREE_INTEGERS = 3 * INTEGER_BYTES;
const ENTRY_BYTES = 16;
const KINDS: readonly EntryKind[] = ["normal", "conf"];
const TWO_32 = 2 ** 32;

/** Encodes a record in two steps, because the caller needs its length to choose a place for it. */
export function encodeRecord(record: DiskRecord): EncodedRecord {
  const { begin, identity, hardState, compaction, marker, worker, starts, tally, entries } = record;
  const numbers: (readonly [kind: number, values: readonly number[]])[] = [];
  if (begin !== null) numbers.push([BEGIN, [begin.base.index, begin.base.term, begin.last]]);
  if (hardState !== null)
    numbers.push([HARD_STATE, [hardState.term, hardState.vote, hardState.commit]]);
  if (compaction !== null)
    numbers.push([
      COMPACTION,
      [compaction.base.index, compaction.base.term, compaction.dropLog ? 1 : 0],
    ]);
  const texts: (readonly [kind: number, text: Buffer])[] = [];
  if (identity !== null) texts.push([IDENTITY, Buffer.from(JSON.stringify(identity))]);
  if (worker !== null) texts.push([WORKER, Buffer.from(JSON.stringify(worker))]);
  if (record.workerChanges !== undefined)
    texts.push([WORKER_CHANGES, Buffer.from(JSON.stringify(record.workerChanges))]);
  if (marker !== null) texts.push([MARKER, Buffer.from(textOfMarker(marker))]);
  if (starts !== null) texts.push([STARTS, Buffer.from(JSON.stringify(starts))]);
  if (tally !== null) numbers.push([TALLY, integersOf(tally)]);
  let bytes = 0;
  for (const [, values] of numbers) bytes += PART_BYTES + values.length * INTEGER_BYTES;
  for (const [, text] of texts) bytes += PART_BYTES + text.length;
  const entriesBytes = bytesOf(entries);
  if (entries.length > 0) bytes += PART_BYTES + entriesBytes;
  return {
    bytes,
    put: (into, from) => {
      let at = from;
      for (const [kind, values] of numbers) {
        at = putPart(into, at, kind, values.length * INTEGER_BYTES);
        for (const value of values) at = putInteger(into, at, value);
      }
      for (const [kind, text] of texts) {
        at = putPart(into, at, kind, text.length);
        at += text.copy(into, at);
      }
      if (entries.length > 0) putEntries(into, putPart(into, at, ENTRIES, entriesBytes), entries);
    },
  };
}

/**
 * Decodes a record. Copies the data of its entries, so that `bytes` can be freed. Throws Damage if
 * the record is not valid.
 */
export function decodeRecord(bytes: Buffer): DiskRecord {
  const parts = new Map<number, Buffer>();
  for (let at = 0; at < bytes.length;) {
    if (at + PART_BYTES > bytes.length) throw new Damage("a record is cut off");
    const kind = bytes.readUInt32LE(at);
    const end = at + PART_BYTES + bytes.readUInt32LE(at + 4);
    if (end > bytes.length) throw new Damage("a record is cut off");
    if (kind < BEGIN || kind > WORKER_CHANGES || parts.has(kind))
      throw new Damage("a record holds a part of an unknown kind");
    parts.set(kind, bytes.subarray(at + PART_BYTES, end));
    at = end;
  }
  const begin = numbersOf(parts.get(BEGIN));
  const hard = numbersOf(parts.get(HARD_STATE));
  const compaction = numbersOf(parts.get(COMPACTION));
  const workerChanges = jsonOf("a change of the checkpoint", parts.get(WORKER_CHANGES), isChanges);
  return {
    ...(workerChanges && { workerChanges }),
    begin: begin && { base: { index: begin[0], term: begin[1] }, last: begin[2] },
    identity: jsonOf("the identity", parts.get(IDENTITY), isIdentity),
    hardState: hard && { term: hard[0], vote: hard[1], commit: hard[2] },
    compaction: compaction && {
      base: { index: compaction[0], term: compaction[1] },
      dropLog: compaction[2] === 1,
    },
    marker: jsonOf("the snapshot's marker", parts.get(MARKER), isMarker),
    worker: jsonOf("the worker's checkpoint", parts.get(WORKER), isWorkerCheckpoint),
    starts: jsonOf("the list of starts", parts.get(STARTS), isStarts),
    tally: tallyOf(parts.get(TALLY)),
    entries: entriesOf(parts.get(ENTRIES)),
  };
}

/**
 * Adds a chunk to the checksum of a snapshot. `previous` is the checksum of all chunks before it,
 * or 0 if there are none.
 */
export function chainAfter(previous: number, chunkCrc: number): number {
  const bytes = Buffer.allocUnsafe(4);
  bytes.writeUInt32BE(chunkCrc);
  return crc32(bytes, previous);
}

/**
 * A marker as text, for its record and for the end of a snapshot's file. Equal markers have equal
 * texts.
 */
export function textOfMarker({ meta, sum }: Marker): string {
  return JSON.stringify({ meta: plainMeta(meta), sum: { chunks: sum.chunks, crc: sum.crc } });
}

/** Reads a marker from its text. Throws Damage with a message that begins with `what`. */
export function markerOfText(what: string, text: string): Marker {
  const value = parse(what, text);
  if (!isMarker(value)) throw new Damage(`${what} is not valid`);
  return value;
}

export function isSameMeta(one: SnapshotMeta, other: SnapshotMeta): boolean {
  return JSON.stringify(plainMeta(one)) === JSON.stringify(plainMeta(other));
}

function parse(what: string, text: string): unknown {
  try {
    return JSON.parse(text);
  } catch (error) {
    throw new Damage(`${what} is not JSON: ${String(error)}`, { cause: error });
  }
}

// These functions only check that the fields exist. The values need no check, because the CRC
// protects the content, and format.json names its format.
function isIdentity(value: unknown): value is Identity {
  return (
    typeof value === "object" &&
    value !== null &&
    "clusterId" in value &&
    "node" in value &&
    "peers" in value &&
    "joinSecret" in value
  );
}

export function isWorkerCheckpoint(value: unknown): value is WorkerCheckpoint {
  return (
    typeof value === "object" &&
    value !== null &&
    "assignments" in value &&
    "reports" in value &&
    "ending" in value
  );
}

function isChanges(value: unknown): value is readonly CheckpointChange[] {
  return Array.isArray(value) && value.every(isWorkerCheckpoint);
}

function isStarts(value: unknown): value is readonly DiskStart[] {
  return Array.isArray(value);
}

function isMarker(value: unknown): value is Marker {
  if (typeof value !== "object" || value === null || !("meta" in value) || !("sum" in value))
    return false;
  const { meta, sum } = value;
  return isMeta(meta) && typeof sum === "object" && sum !== null && "chunks" in sum && "crc" in sum;
}

function isMeta(value: unknown): value is SnapshotMeta {
  return (
    typeof value === "object" &&
    value !== null &&
    "index" in value &&
    "term" in value &&
    "membership" in value
  );
}

// Copies the known fields in a fixed order, so that equal markers have equal texts.
function plainMeta({ index, term, membership }: SnapshotMeta): SnapshotMeta {
  const { voters, outgoing, learners, learnersNext } = membership;
  return { index, term, membership: { voters, outgoing, learners, learnersNext } };
}

function bytesOf(entries: readonly Entry[]): number {
  let bytes = INTEGER_BYTES;
  for (const { data } of entries) bytes += ENTRY_BYTES + data.length;
  return bytes;
}

/** Writes the entries. Stores only the index of the first one, because the indexes have no gaps. */
function putEntries(into: Buffer, from: number, entries: readonly Entry[]): void {
  let at = putInteger(into, from, entries[0]?.index ?? 0);
  for (const { term, kind, data } of entries) {
    at = into.writeUInt32LE(data.length, at);
    at = into.writeUInt32LE(KINDS.indexOf(kind), at);
    at = putInteger(into, at, term);
    into.set(data, at);
    at += data.length;
  }
}

function entriesOf(body: Buffer | undefined): Entry[] {
  if (body === undefined) return [];
  const entries: Entry[] = [];
  const first = takeInteger(body, 0);
  for (let at = INTEGER_BYTES; at < body.length;) {
    const index = first + entries.length;
    if (at + ENTRY_BYTES > body.length) throw new Damage(`entry ${index} is cut off`);
    const kind = KINDS[body.readUInt32LE(at + 4)];
    const end = at + ENTRY_BYTES + body.readUInt32LE(at);
    if (kind === undefined) throw new Damage(`entry ${index} is of an unknown kind`);
    if (end > body.length) throw new Damage(`entry ${index} is cut off`);
    const data = new Uint8Array(body.subarray(at + ENTRY_BYTES, end));
    entries.push({ term: takeInteger(body, at + 8), index, kind, data });
    at = end;
  }
  return entries;
}

function putPart(into: Buffer, at: number, kind: number, length: number): number {
  return into.writeUInt32LE(length, into.writeUInt32LE(kind, at));
}

function integersOf({ write, seen }: DiskTally): readonly number[] {
  return [write, ...seen.flatMap((disk) => [disk.raftId, disk.start, disk.write])];
}

function tallyOf(body: Buffer | undefined): DiskTally | null {
  if (body === undefined) return null;
  const seen: SeenDisk[] = [];
  for (let at = INTEGER_BYTES; at < body.length; at += THREE_INTEGERS) {
    const [raftId, start] = [takeInteger(body, at), takeInteger(body, at + INTEGER_BYTES)];
    seen.push({ raftId, start, write: takeInteger(body, at + 2 * INTEGER_BYTES) });
  }
  return { write: takeInteger(body, 0), seen };
}

function numbersOf(body: Buffer | undefined): readonly [number, number, number] | null {
  if (body === undefined) return null;
  if (body.length !== THREE_INTEGERS) throw new Damage("a record's part has a wrong length");
  return [
    takeInteger(body, 0),
    takeInteger(body, INTEGER_BYTES),
    takeInteger(body, 2 * INTEGER_BYTES),
  ];
}

function jsonOf<T>(
  what: string,
  body: Buffer | undefined,
  is: (value: unknown) => value is T,
): T | null {
  if (body === undefined) return null;
  const value = parse(what, body.toString());
  if (!is(value)) throw new Damage(`${what} is not valid`);
  return value;
}

/**
 * Writes a non-negative safe integer as two words. BigInt would take more time than the rest of the
 * encoding.
 */
function putInteger(into: Buffer, at: number, value: number): number {
  if (!Number.isSafeInteger(value) || value < 0)
    throw new RangeError(`Not an index or a term: ${String(value)}`);
  return into.writeUInt32LE(Math.floor(value / TWO_32), into.writeUInt32LE(value % TWO_32, at));
}

function takeInteger(bytes: Buffer, at: number): number {
  if (at + INTEGER_BYTES > bytes.length) throw new Damage("a record is cut off");
  const value = bytes.readUInt32LE(at) + bytes.readUInt32LE(at + 4) * TWO_32;
  if (!Number.isSafeInteger(value)) throw new Damage("a record holds a number out of range");
  return value;
}
