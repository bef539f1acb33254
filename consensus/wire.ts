import { allocate, allocateForLog } from "../lib/bytes/byte-pool.ts";
import { utf8Bytes, utf8Text } from "../lib/bytes/utf8.ts";
import type { Entry, Message } from "./message.ts";

/**
 * Encodes Raft's messages as bytes. The layout is fixed and big endian. Indices and terms are
 * float64, which is exact up to 2^53.
 */

/**
 * The position of a node's disk: the number of its last durable write, and which start of the node
 * made that write.
 */
export interface DiskPosition {
  /** The random id of one start of the node. */
  readonly start: number;
  readonly write: number;
}

/** A message with its cluster and the sender's disk position. */
export interface RaftFrame {
  readonly kind: "raft";
  readonly clusterId: string;
  readonly disk: DiskPosition;
  readonly message: Message;
}

/** The first byte of a frame that holds a Raft message. */
export const RAFT = 1;

const RAFT_KINDS = [
  "append",
  "append-reply",
  "heartbeat",
  "heartbeat-reply",
  "pre-vote",
  "vote",
  "pre-vote-reply",
  "vote-reply",
  "snapshot",
  "timeout-now",
] as const satisfies readonly Message["kind"][];

const ENTRY_HEADER_BYTES = 8 + 1 + 4;
const ENTRY_KINDS = ["normal", "conf"] as const satisfies readonly Entry["kind"][];

class Writer {
  readonly #view: DataView;
  readonly bytes: Uint8Array;
  #at = 0;
  constructor(size: number) {
    this.bytes = allocate(size);
    this.#view = new DataView(this.bytes.buffer, this.bytes.byteOffset, size);
  }
  u8(value: number): void {
    this.#view.setUint8(this.#at, value);
    this.#at += 1;
  }
  u32(value: number): void {
    this.#view.setUint32(this.#at, value);
    this.#at += 4;
  }
  f64(value: number): void {
    this.#view.setFloat64(this.#at, value);
    this.#at += 8;
  }
  raw(value: Uint8Array): void {
    this.bytes.set(value, this.#at);
    this.#at += value.length;
  }
}

/**
 * Reads the parts of an encoded message one after the other. Throws a RangeError if the bytes are
 * not a valid message.
 */
class Reader {
  readonly #view: DataView;
  readonly #bytes: Uint8Array;
  #at = 0;
  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  }
  u8(): number {
    this.#at += 1;
    return this.#view.getUint8(this.#at - 1);
  }
  u32(): number {
    this.#at += 4;
    return this.#view.getUint32(this.#at - 4);
  }
  /** Reads an index, a term or another non-negative integer. */
  count(): number {
    this.#at += 8;
    const value = this.#view.getFloat64(this.#at - 8);
    if (!Number.isSafeInteger(value) || value < 0)
      throw new RangeError("A number is not a non-negative integer");
    return value;
  }
  raw(length: number): Uint8Array {
    if (this.#at + length > this.#bytes.length) throw new RangeError("The message is too short");
    this.#at += length;
    return this.#bytes.subarray(this.#at - length, this.#at);
  }
  /** Copies the bytes, so that the log does not keep the frame in memory. */
  kept(length: number): Uint8Array {
    const raw = this.raw(length);
    const copy = allocateForLog(length);
    copy.set(raw);
    return copy;
  }
  end(): void {
    if (this.#at !== this.#bytes.length) throw new RangeError("The message is too long");
  }
}

export function encodeRaft(clusterId: string, disk: DiskPosition, m: Message): Uint8Array {
  const cluster = utf8Bytes(clusterId);
  const out = new Writer(3 + cluster.length + 5 * 8 + bodySize(m));
  out.u8(RAFT);
  out.u8(cluster.length);
  out.raw(cluster);
  out.f64(disk.start);
  out.f64(disk.write);
  out.u8(RAFT_KINDS.indexOf(m.kind));
  out.f64(m.from);
  out.f64(m.to);
  out.f64(m.term);
  encodeBody(out, m);
  return out.bytes;
}

function bodySize(m: Message): number {
  switch (m.kind) {
    case "append":
      return m.entries.reduce((sum, { data }) => sum + ENTRY_HEADER_BYTES + data.length, 3 * 8 + 4);
    case "append-reply":
      return 1 + 8 + (m.rejected ? 16 : 0);
    case "heartbeat":
    case "pre-vote":
    case "snapshot":
      return 16;
    case "vote":
      return 17;
    case "timeout-now":
      return 0;
    case "heartbeat-reply":
      return 8;
    case "pre-vote-reply":
    case "vote-reply":
      return 17;
  }
}

function encodeBody(out: Writer, m: Message): void {
  switch (m.kind) {
    case "append":
      out.f64(m.prevIndex);
      out.f64(m.prevTerm);
      out.f64(m.commit);
      out.u32(m.entries.length);
      // The indices are not sent. They follow from prevIndex, because entries have no gaps.
      for (const { term, kind, data } of m.entries) {
        out.f64(term);
        out.u8(ENTRY_KINDS.indexOf(kind));
        out.u32(data.length);
        out.raw(data);
      }
      return;
    case "append-reply":
      out.u8(m.rejected ? 1 : 0);
      out.f64(m.index);
      if (m.rejected) {
        out.f64(m.hintIndex);
        out.f64(m.hintTerm);
      }
      return;
    case "heartbeat":
      out.f64(m.commit);
      out.f64(m.context);
      return;
    case "heartbeat-reply":
      out.f64(m.context);
      return;
    case "snapshot":
      out.f64(m.snapshotIndex);
      out.f64(m.snapshotTerm);
      return;
    case "timeout-now":
      return;
    case "pre-vote":
      out.f64(m.lastIndex);
      out.f64(m.lastTerm);
      return;
    case "vote":
      out.f64(m.lastIndex);
      out.f64(m.lastTerm);
      out.u8(m.transfer ? 1 : 0);
      return;
    case "pre-vote-reply":
    case "vote-reply":
      out.u8(m.rejected ? 1 : 0);
      out.f64(m.commit);
      out.f64(m.commitTerm);
      return;
  }
}

/**
 * Returns null if the kind of message is unknown or a raft id is 0. Throws a RangeError if the
 * bytes are invalid in another way.
 */
export function decodeRaft(frame: Uint8Array): RaftFrame | null {
  const input = new Reader(frame);
  input.u8();
  const clusterId = utf8Text(input.raw(input.u8()));
  const disk = { start: input.count(), write: input.count() };
  const kind = RAFT_KINDS[input.u8()];
  const header = { from: input.count(), to: input.count(), term: input.count() };
  if (kind === undefined || header.from === 0 || header.to === 0) return null;
  const message = decodeBody(input, kind, header);
  input.end();
  return { kind: "raft", clusterId, disk, message };
}

function decodeBody(
  input: Reader,
  kind: Message["kind"],
  header: { from: number; to: number; term: number },
): Message {
  switch (kind) {
    case "append":
      return decodeAppend(input, header);
    case "append-reply": {
      const rejected = input.u8() === 1;
      const index = input.count();
      return rejected
        ? { ...header, kind, index, rejected, hintIndex: input.count(), hintTerm: input.count() }
        : { ...header, kind, index, rejected };
    }
    case "heartbeat":
      return { ...header, kind, commit: input.count(), context: input.count() };
    case "heartbeat-reply":
      return { ...header, kind, context: input.count() };
    case "snapshot":
      return { ...header, kind, snapshotIndex: input.count(), snapshotTerm: input.count() };
    case "timeout-now":
      return { ...header, kind };
    case "pre-vote":
      return { ...header, kind, lastIndex: input.count(), lastTerm: input.count() };
    case "vote": {
      const last = { lastIndex: input.count(), lastTerm: input.count() };
      return { ...header, kind, ...last, transfer: input.u8() === 1 };
    }
    case "pre-vote-reply":
    case "vote-reply":
      return {
        ...header,
        kind,
        rejected: input.u8() === 1,
        commit: input.count(),
        commitTerm: input.count(),
      };
  }
}

function decodeAppend(input: Reader, header: { from: number; to: number; term: number }): Message {
  const prevIndex = input.count();
  const prevTerm = input.count();
  const commit = input.count();
  const count = input.u32();
  if (prevTerm > header.term || !Number.isSafeInteger(prevIndex + count)) {
    throw new RangeError("An append has an impossible index or term");
  }
  const entries: Entry[] = [];
  let termBefore = prevTerm;
  for (let i = 0; i < count; i++) {
    const term = input.count();
    const kind = ENTRY_KINDS[input.u8()];
    const data = input.kept(input.u32());
    if (kind === undefined || term < termBefore || term > header.term) {
      throw new RangeError("An entry has an unknown kind or an impossible term");
    }
    termBefore = term;
    entries.push({ term, index: prevIndex + 1 + i, kind, data });
  }
  return { ...header, kind: "append", prevIndex, prevTerm, commit, entries };
}
