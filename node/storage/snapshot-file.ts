import type { FileHandle } from "node:fs/promises";
import { open } from "node:fs/promises";
import { crc32 } from "node:zlib";
import type { SnapshotId, SnapshotMeta } from "../../consensus/snapshot.ts";
import { assert } from "../../lib/assert.ts";
import { codeOf } from "../../lib/errors.ts";
import type { SnapshotSum } from "../core/ports/disk.ts";
import type { LogKey } from "./log-key.ts";
import { chainAfter, Damage, markerOfText, textOfMarker } from "./records.ts";
import type { Marker } from "./records.ts";

/**
 * The file of one snapshot. Integers are big-endian:
 *
 *     header   "orchsnap", index (8 bytes), term (8 bytes), CRC-32 of these
 *     records  length (4 bytes), CRC-32 of the content, CRC-32 of these two, content
 *
 * Each record holds one chunk, except the last one. That record is the marker: it has the
 * snapshot's meta and the checksum of all chunks, and the highest bit of its length is set. A file
 * without a marker is not complete, and more chunks can be added to it, even after a restart. The
 * second CRC of a record makes it possible to check the length before it is used. It also covers
 * the record's number, so a record is valid only in its own place. Zeros are never a valid record.
 *
 * The second highest bit of a length says that the chunk is sealed. Its CRC is still that of the
 * plain chunk, because nodes with different keys must find the same checksum for a snapshot.
 */
const MAGIC = Buffer.from("orchsnap");
const HEADER_BYTES = MAGIC.length + 20;
const HEAD_BYTES = 12;
const LAST = 0x80_00_00_00;
const SEALED = 0x40_00_00_00;
/**
 * How many bytes are written between two syncs. One large sync at the end would delay the syncs of
 * the log.
 */
const SYNC_BYTES = 8 * 1024 * 1024;

/** The checksum of a snapshot without chunks. */
const NO_CHUNKS: SnapshotSum = { chunks: 0, crc: 0 };

/**
 * Writes the file of a snapshot. Throws the system's errors. After an error the file cannot be
 * used.
 */
export class SnapshotWriter {
  readonly #file: FileHandle;
  readonly #id: SnapshotId;
  readonly #key: LogKey;
  #at = 0;
  #sum: SnapshotSum = NO_CHUNKS;
  #unsynced = 0;

  private constructor(file: FileHandle, id: SnapshotId, key: LogKey) {
    this.#file = file;
    this.#id = id;
    this.#key = key;
  }

  /** Begins a new file, which replaces an existing one. */
  static async create(path: string, id: SnapshotId, key: LogKey): Promise<SnapshotWriter> {
    const file = await open(path, "w", 0o600);
    const writer = new SnapshotWriter(file, id, key);
    await writer.#closingOnError(() => writer.#write([headerOf(id)]));
    return writer;
  }

  /**
   * Continues a file after its last intact chunk. Returns null if there is no such file for this
   * snapshot. Syncs the file first, because a killed process may have left data in the cache that
   * never reached the disk.
   */
  static async resume(path: string, id: SnapshotId, key: LogKey): Promise<SnapshotWriter | null> {
    const file = await openIfThere(path, "r+");
    if (file === null) return null;
    const writer = new SnapshotWriter(file, id, key);
    const found = await writer.#closingOnError(async () => {
      await file.sync();
      const reader = new SnapshotReader(file, key);
      try {
        await reader.start(id);
        while ((await reader.next()) !== null);
      } catch (error) {
        if (!(error instanceof Damage)) throw error;
      }
      await file.truncate(reader.at);
      return reader;
    });
    if (found.at > 0) {
      writer.#at = found.at;
      writer.#sum = found.sum;
      return writer;
    }
    await file.close();
    return null;
  }

  /** The checksum of the chunks in the file. */
  get sum(): SnapshotSum {
    return this.#sum;
  }

  async add(chunk: Uint8Array): Promise<void> {
    const isSealed = this.#key.exists;
    const parts = isSealed ? this.#key.seal(chunk) : [chunk];
    const length = parts.reduce((bytes, part) => bytes + part.length, 0);
    assert(length < SEALED, `a chunk of ${chunk.length} bytes`);
    const { chunks, crc } = this.#sum;
    const of = crc32(chunk);
    await this.#write([headOf(chunks, isSealed ? SEALED + length : length, of), ...parts]);
    this.#sum = { chunks: chunks + 1, crc: chainAfter(crc, of) };
  }

  /** Adds the marker, makes the file durable and closes it. */
  async finish(membership: SnapshotMeta["membership"]): Promise<Marker> {
    const { index, term } = this.#id;
    const marker: Marker = { meta: { index, term, membership }, sum: this.#sum };
    const text = Buffer.from(textOfMarker(marker));
    await this.#write([headOf(this.#sum.chunks, (LAST | text.length) >>> 0, crc32(text)), text]);
    await this.#file.sync();
    await this.#file.close();
    return marker;
  }

  /** Stops writing. The chunks stay in the file. */
  async close(): Promise<void> {
    await this.#file.close();
  }

  async #write(parts: readonly Uint8Array[]): Promise<void> {
    let left = parts.filter((part) => part.length > 0);
    while (left.length > 0) {
      const { bytesWritten } = await this.#file.writev(left, this.#at);
      this.#at += bytesWritten;
      this.#unsynced += bytesWritten;
      left = withoutFirst(left, bytesWritten);
    }
    if (this.#unsynced < SYNC_BYTES) return;
    await this.#file.datasync();
    this.#unsynced = 0;
  }

  async #closingOnError<T>(work: () => Promise<T>): Promise<T> {
    try {
      return await work();
    } catch (error) {
      await this.#file.close();
      throw error;
    }
  }
}

/**
 * Reads the file of a snapshot from beginning to end, and checks all of it. Throws Damage, which
 * says where the file is damaged.
 */
export class SnapshotReader {
  readonly #file: FileHandle;
  readonly #key: LogKey;
  #at = 0;
  #sum: SnapshotSum = NO_CHUNKS;
  #marker: Marker | null = null;

  constructor(file: FileHandle, key: LogKey) {
    this.#file = file;
    this.#key = key;
  }

  /**
   * The position after the last intact chunk that was read, or after the header if there was none.
   */
  get at(): number {
    return this.#at;
  }

  /** The checksum of the chunks up to `at`. */
  get sum(): SnapshotSum {
    return this.#sum;
  }

  /** The marker; null until the end of the file is reached. */
  get marker(): Marker | null {
    return this.#marker;
  }

  /** Reads the header, which must belong to this snapshot. */
  async start(id: SnapshotId): Promise<void> {
    const header = await this.#read(0, HEADER_BYTES, "its header");
    if (!header.equals(headerOf(id)))
      throw new Damage("its header does not belong to this snapshot");
    this.#at = HEADER_BYTES;
  }

  /** Returns the next chunk, or null at the end of a complete file. */
  async next(): Promise<Uint8Array | null> {
    const head = await this.#head();
    if (head === null) return null;
    const bytes = await this.#content(head, this.#name());
    this.#pass(head);
    return bytes;
  }

  /** Skips the next chunk. Returns false at the end of a complete file. */
  async skip(): Promise<boolean> {
    const head = await this.#head();
    if (head === null) return false;
    this.#pass(head);
    return true;
  }

  /** Whether there is a next chunk, and it is not sealed. */
  async isAtPlainChunk(): Promise<boolean> {
    return (await this.#head())?.isSealed === false;
  }

  #name(): string {
    return `its chunk ${this.#sum.chunks}`;
  }

  #pass({ length, crc }: Head): void {
    this.#at += HEAD_BYTES + length;
    this.#sum = { chunks: this.#sum.chunks + 1, crc: chainAfter(this.#sum.crc, crc) };
  }

  async #head(): Promise<Head | null> {
    const name = this.#name();
    const bytes = await this.#read(this.#at, HEAD_BYTES, name);
    const [length, crc] = [bytes.readUInt32BE(0), bytes.readUInt32BE(4)];
    if (!bytes.equals(headOf(this.#sum.chunks, length, crc)))
      throw new Damage(`${name} begins with a wrong checksum`);
    if (length < LAST) return { length: length % SEALED, crc, isSealed: length >= SEALED };
    await this.#end({ length: length - LAST, crc, isSealed: false });
    return null;
  }

  async #end(head: Head): Promise<void> {
    const text = (await this.#content(head, "its marker")).toString();
    const marker = markerOfText("its marker", text);
    const { chunks, crc } = marker.sum;
    if (chunks !== this.#sum.chunks || crc !== this.#sum.crc)
      throw new Damage("its chunks are not those that were written");
    const end = this.#at + HEAD_BYTES + head.length;
    if ((await this.#file.stat()).size !== end) throw new Damage("it continues after its marker");
    this.#marker = marker;
  }

  async #content({ length, crc, isSealed }: Head, name: string): Promise<Buffer> {
    const stored = await this.#read(this.#at + HEAD_BYTES, length, name);
    const bytes = isSealed ? this.#key.open(name, stored) : stored;
    if (crc32(bytes) !== crc) throw new Damage(`${name} fails its checksum`);
    return bytes;
  }

  async #read(from: number, length: number, name: string): Promise<Buffer> {
    const bytes = Buffer.allocUnsafe(length);
    for (let done = 0; done < length;) {
      const count = await this.#file.read(bytes, done, length - done, from + done).then(
        ({ bytesRead }) => bytesRead,
        (error: unknown) => {
          throw new Damage(`the disk cannot read ${name}: ${String(error)}`, { cause: error });
        },
      );
      if (count === 0) throw new Damage(`it is cut off in ${name}`);
      done += count;
    }
    return bytes;
  }
}

/** Opens a file; null if it does not exist. */
export async function openIfThere(path: string, flags: "r" | "r+"): Promise<FileHandle | null> {
  try {
    return await open(path, flags);
  } catch (error) {
    if (codeOf(error) === "ENOENT") return null;
    throw error;
  }
}

/** Treats the parts as one sequence of bytes, and removes the first `bytes` of them. */
function withoutFirst(parts: readonly Uint8Array[], bytes: number): Uint8Array[] {
  const left: Uint8Array[] = [];
  let gone = bytes;
  for (const part of parts) {
    if (gone < part.length) left.push(part.subarray(gone));
    gone = Math.max(0, gone - part.length);
  }
  return left;
}

interface Head {
  readonly length: number;
  readonly crc: number;
  readonly isSealed: boolean;
}

function headerOf({ index, term }: SnapshotId): Buffer {
  const bytes = Buffer.alloc(HEADER_BYTES);
  let at = MAGIC.copy(bytes);
  at = bytes.writeBigUInt64BE(BigInt(index), at);
  at = bytes.writeBigUInt64BE(BigInt(term), at);
  bytes.writeUInt32BE(crc32(bytes.subarray(0, at)), at);
  return bytes;
}

function headOf(number: number, length: number, crc: number): Buffer {
  const bytes = Buffer.alloc(HEAD_BYTES);
  bytes.writeUInt32BE(length, 0);
  bytes.writeUInt32BE(crc, 4);
  bytes.writeUInt32BE(crc32(bytes.subarray(0, 8), number), 8);
  return bytes;
}
