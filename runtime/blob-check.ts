import { createHash, type Hash } from "node:crypto";
import { PassThrough, type Transform } from "node:stream";
import { constants, createGunzip, createZstdDecompress } from "node:zlib";
import { noteGarbage } from "../io/garbage.ts";
import { chunkSize, compressionIn } from "./blobs.ts";

/** A blob that grows more than this may be a bomb, which needs a check with a limit. */
const MAX_RATIO = 32;
const SLACK_BYTES = 64 << 20;

/** An abandoned check keeps its window, which a sender could otherwise make 128 MiB. */
const params = { [constants.ZSTD_d_windowLogMax]: 23 };
const UNPACKERS: Readonly<Record<"zstd" | "gzip" | "none", () => Transform>> = {
  zstd: () => createZstdDecompress({ chunkSize, params }),
  gzip: () => createGunzip({ chunkSize }),
  none: () => new PassThrough(),
};

/** What a blob has turned out to be. */
export interface Checked {
  readonly hash: string;
  readonly bytes: number;
  readonly storedBytes: number;
  readonly storedHash: string;
}

/**
 * Hashes a blob while it arrives, so that nobody has to wait for that afterwards. It gives up on
 * anything unusual. `contentOfBlob` then decides.
 */
export class BlobCheck {
  /** How many bytes were added. */
  storedBytes = 0;
  readonly #unpacker: Transform & { readonly bytesWritten?: number };
  readonly #result: Promise<Checked | null>;
  #added: Promise<unknown> = Promise.resolve();

  readonly #stored: Hash | null;

  /**
   * `start` has at least the first four bytes, which tell the compression. If it is null, the bytes
   * are hashed as they are stored.
   */
  constructor(start: Uint8Array | null) {
    const compression = start && compressionIn(start);
    this.#unpacker = UNPACKERS[compression ?? "none"]();
    this.#stored = compression && createHash("sha256");
    this.#result = this.#hash();
  }

  /** Resolves when the earlier chunks are hashed, so that these need not wait for the next. */
  add(chunks: readonly Uint8Array[]): Promise<unknown> {
    const [earlier, written] = [this.#added, Promise.withResolvers<unknown>()];
    this.#added = written.promise;
    for (const chunk of chunks) {
      this.storedBytes += chunk.length;
      this.#stored?.update(chunk);
      this.#unpacker.write(chunk);
    }
    this.#unpacker.write(new Uint8Array(), written.resolve);
    // After an error, the unpacker does not call back.
    const giveUp = (): void => written.resolve(null);
    this.#unpacker.once("close", giveUp);
    void written.promise.then(() => this.#unpacker.off("close", giveUp));
    return earlier;
  }

  /** Takes what was added as the whole blob. Null if that cannot be unpacked. */
  end(): Promise<Checked | null> {
    this.#unpacker.end();
    return this.#result;
  }

  #hash(): Promise<Checked | null> {
    const [unpacker, sum] = [this.#unpacker, createHash("sha256")];
    let bytes = 0;
    unpacker.on("data", (chunk: Buffer) => {
      sum.update(chunk);
      bytes += chunk.length;
      noteGarbage(chunk.length);
      if (bytes > MAX_RATIO * this.storedBytes + SLACK_BYTES) unpacker.destroy();
    });
    return new Promise((resolve) => {
      unpacker.on("error", () => undefined).once("close", () => resolve(null));
      // The unpacker may stop before the end, such as at noise after the last frame.
      unpacker.once("end", () => {
        const storedBytes = unpacker.bytesWritten ?? bytes;
        const hash = `sha256:${sum.digest("hex")}`;
        const storedHash = this.#stored ? `sha256:${this.#stored.digest("hex")}` : hash;
        resolve({ hash, bytes, storedBytes, storedHash });
        unpacker.destroy();
      });
    });
  }
}
