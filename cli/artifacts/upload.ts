import { randomUUID } from "node:crypto";
import { stat } from "node:fs/promises";
import { MAX_PIECE_BYTES } from "../../contract/artifacts.ts";
import { withGarbage } from "../../io/garbage.ts";
import { sum } from "../../lib/collections.ts";
import { faultOf } from "../../lib/errors.ts";
import { Pace } from "../../lib/pace.ts";
import type { Client } from "../client/client.ts";

/** Each piece is one request, which must end well within the timeout on any link. */
const PIECE_MS = 1_000;

type Bytes = AsyncIterable<Uint8Array>;
type OnBytes = (doneBytes: number, totalBytes: number) => void;

/** Sends the blobs of one artifact to a node, piece by piece. */
export class Upload {
  readonly id: string = randomUUID();
  /** Why a piece has not arrived. Whatever has fed the upload may fail with another error then. */
  failure: unknown = null;
  readonly #client: Pick<Client, "putPiece">;
  readonly #onBytes: OnBytes;
  readonly #pace = new Pace(PIECE_MS, MAX_PIECE_BYTES);
  #doneBytes = 0;
  /** How well a blob compresses is known only afterwards, so the total shrinks. */
  #totalBytes = 0;

  constructor(client: Pick<Client, "putPiece">, onBytes: OnBytes) {
    this.#client = client;
    this.#onBytes = onBytes;
  }

  /** Says about how many bytes are still to come, before their compression. */
  expect(bytes: number): void {
    this.#totalBytes = this.#doneBytes + bytes;
  }

  /** Sends the last blobs. `paths` are by hash, and `pack` returns a file's bytes as a blob. */
  async sendFiles(
    paths: ReadonlyMap<string, string>,
    pack: (path: string) => Bytes,
  ): Promise<void> {
    const sizes = await Promise.all(paths.values().map(async (path) => (await stat(path)).size));
    this.expect(sum(sizes));
    for (const [i, [hash, path]] of [...paths].entries())
      await this.send(hash, pack(path), sizes[i] ?? 0);
  }

  /** Two pieces are on their way at once, so that the link never waits for an answer. */
  async send(hash: string, blob: Bytes, expectedBytes: number): Promise<void> {
    let offset = 0;
    let last: Promise<void> = Promise.resolve();
    for await (const piece of piecesOf(blob, this.#pace)) {
      const earlier = last;
      last = this.#sendPiece(hash, offset, piece, earlier);
      last.catch((error: unknown) => (this.failure ??= error));
      offset += piece.length;
      await earlier;
    }
    await last;
    this.#totalBytes += offset - expectedBytes;
    this.#report();
  }

  async #sendPiece(
    hash: string,
    offset: number,
    body: Uint8Array,
    earlier: Promise<void>,
  ): Promise<void> {
    const beginMs = performance.now();
    const put = (): Promise<void> =>
      this.#client.putPiece("/v1/uploads/{upload}/{hash}", { upload: this.id, hash, offset, body });
    await put().catch((error: unknown) => {
      if (faultOf(error).code !== "not-found") throw error;
      // This piece may have overtaken the earlier one.
      return earlier.then(put);
    });
    if (body.length === this.#pace.bytes) this.#pace.took(performance.now() - beginMs);
    this.#doneBytes += body.length;
    this.#report();
  }

  #report(): void {
    if (this.failure === null)
      this.#onBytes(this.#doneBytes, Math.max(this.#doneBytes, this.#totalBytes));
  }
}

/**
 * A piece is valid until the one after the next is asked for. Two buffers take turns, because new
 * ones of this size would make V8 collect its whole heap again and again.
 */
async function* piecesOf(chunks: Bytes, pace: Pace): Bytes {
  let [buffer, spare] = [Buffer.allocUnsafe(MAX_PIECE_BYTES), Buffer.allocUnsafe(MAX_PIECE_BYTES)];
  let filled = 0;
  for await (const chunk of withGarbage(chunks))
    for (let at = 0; at < chunk.length;) {
      const part = chunk.subarray(at, at + Math.max(0, pace.bytes - filled));
      buffer.set(part, filled);
      [at, filled] = [at + part.length, filled + part.length];
      if (filled < pace.bytes) continue;
      yield buffer.subarray(0, filled);
      [buffer, spare, filled] = [spare, buffer, 0];
    }
  if (filled > 0) yield buffer.subarray(0, filled);
}
