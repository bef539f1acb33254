import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import { open } from "node:fs/promises";
import { pipeline, type Readable, type Transform } from "node:stream";
import { constants, createGunzip, createZstdCompress, createZstdDecompress } from "node:zlib";

/*
 * A blob is a file that is named by the hash of its uncompressed bytes. So a layer has one name in
 * every image store, and an engine's compressed layer needs no second compression.
 */

type Bytes = AsyncIterable<Uint8Array>;

const chunkSize = 256 << 10;
const ZSTD = { chunkSize, params: { [constants.ZSTD_c_compressionLevel]: 1 } };

/** The bytes of a layer as a blob. A layer that the engine has compressed stays as it is. */
export async function* layerAsBlob(path: string): Bytes {
  yield* through(path, (await decompressorOf(path)) === null ? createZstdCompress(ZSTD) : null);
}

/** The bytes of any file as a blob. */
export function fileAsBlob(path: string): Bytes {
  return through(path, createZstdCompress(ZSTD));
}

/** The uncompressed bytes of a blob. Throws at the end if they do not have the hash. */
export async function* contentOfBlob(path: string, hash: string): Bytes {
  const sum = createHash("sha256");
  for await (const chunk of through(path, await decompressorOf(path))) {
    sum.update(chunk);
    yield chunk;
  }
  if (`sha256:${sum.digest("hex")}` !== hash) throw new Error("its content has another hash");
}

export async function hashOfFile(path: string): Promise<string> {
  const sum = createHash("sha256");
  for await (const chunk of through(path, null)) sum.update(chunk);
  return `sha256:${sum.digest("hex")}`;
}

function through(path: string, transform: Transform | null): Readable & Bytes {
  const file = createReadStream(path, { highWaterMark: chunkSize });
  // The reader of the last stream gets the error.
  return transform === null ? file : pipeline(file, transform, () => undefined);
}

async function decompressorOf(path: string): Promise<Transform | null> {
  await using file = await open(path);
  const { buffer } = await file.read(Buffer.alloc(4), 0, 4, 0);
  if (buffer.readUInt16BE() === 0x1f8b) return createGunzip({ chunkSize });
  return buffer.readUInt32LE() === 0xfd2fb528 ? createZstdDecompress({ chunkSize }) : null;
}
