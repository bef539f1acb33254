import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import { open, stat } from "node:fs/promises";
import { pipeline, type Readable, type Transform } from "node:stream";
import { constants, createGunzip, createZstdCompress, createZstdDecompress } from "node:zlib";
import { withGarbage } from "../io/garbage.ts";

/*
 * A blob is a file that is named by the hash of its uncompressed bytes. So a layer has one name in
 * every image store, and an engine's compressed layer needs no second compression.
 */

type Bytes = AsyncIterable<Uint8Array>;

export const chunkSize: number = 256 << 10;
const ZSTD = { chunkSize, params: { [constants.ZSTD_c_compressionLevel]: 1 } };

/** The bytes of a layer as a blob. A layer that the engine has compressed stays as it is. */
export async function* layerAsBlob(path: string): Bytes {
  yield* through(path, (await compressionOf(path)) === null ? createZstdCompress(ZSTD) : null);
}

/** The bytes of any file as a blob. */
export function fileAsBlob(path: string): Bytes {
  return through(path, createZstdCompress(ZSTD));
}

export function bytesAsBlob(bytes: Bytes): Bytes {
  return pipeline(withGarbage(bytes), createZstdCompress(ZSTD), () => undefined);
}

/** The uncompressed bytes of a blob. Throws at the end if they do not have the hash. */
export async function* contentOfBlob(path: string, hash: string): Bytes {
  const sum = createHash("sha256");
  for await (const chunk of await uncompressed(path)) {
    sum.update(chunk);
    yield chunk;
  }
  if (`sha256:${sum.digest("hex")}` !== hash) throw new Error("its content has another hash");
}

/** The name of a blob. Throws if the file is damaged, or if `signal` aborts. */
export async function hashOfBlob(path: string, signal: AbortSignal): Promise<string> {
  return hashOf(await uncompressed(path), signal);
}

export function hashOfFile(path: string): Promise<string> {
  return hashOf(through(path, null));
}

async function hashOf(chunks: Bytes, signal?: AbortSignal): Promise<string> {
  const sum = createHash("sha256");
  for await (const chunk of chunks) {
    signal?.throwIfAborted();
    sum.update(chunk);
  }
  return `sha256:${sum.digest("hex")}`;
}

async function uncompressed(path: string): Promise<Bytes> {
  const compression = await compressionOf(path);
  if (compression === "zstd") return unzstd(path);
  return through(path, compression === "gzip" ? createGunzip({ chunkSize }) : null);
}

function through(path: string, transform: Transform | null): Readable & Bytes {
  const file = createReadStream(path, { highWaterMark: chunkSize });
  // The reader of the last stream gets the error.
  return transform === null ? file : pipeline(file, transform, () => undefined);
}

/** Node.js ignores bytes after the last frame, but they mean that the file is damaged. */
async function* unzstd(path: string): Bytes {
  const [frames, { size }] = [createZstdDecompress({ chunkSize }), await stat(path)];
  yield* through(path, frames);
  if (frames.bytesWritten < size)
    throw new Error(`it has no zstd frame at byte ${frames.bytesWritten}`);
}

async function compressionOf(path: string): Promise<"gzip" | "zstd" | null> {
  await using file = await open(path);
  return compressionIn((await file.read(Buffer.alloc(4), 0, 4, 0)).buffer);
}

/** Reads the magic number at the start of a blob. */
export function compressionIn(start: Uint8Array): "gzip" | "zstd" | null {
  const buffer = Buffer.concat([start], 4);
  if (buffer.readUInt16BE() === 0x1f8b) return "gzip";
  const magic = buffer.readUInt32LE();
  // Skippable frames have 16 magic numbers. See RFC 8878, 3.1.2.
  return magic === 0xfd2fb528 || magic >>> 4 === 0x184d2a5 ? "zstd" : null;
}
