import { rm } from "node:fs/promises";
import { setTimeout as delay } from "node:timers/promises";
import { z } from "zod";
import { type BlobView, hashSchema, MAX_PIECE_BYTES } from "../../../contract/artifacts.ts";
import { fault, faultOf, OrchError } from "../../../lib/errors.ts";
import { Pace } from "../../../lib/pace.ts";
import type { NodeId } from "../../../state/ids.ts";
import type { Peers } from "../../network/peers/peers.ts";
import type { Read } from "../../network/peers/request.ts";
import type { Allowance } from "./allowance.ts";
import { storedBytesOf } from "./manifest.ts";
import { type ArtifactStore, damaged } from "./store.ts";

/** How long a transfer may delay other messages. Heartbeats may be several times later. */
const DELAY_MS = 50;
/** A larger piece is no quicker, and is held in memory. */
const PIECE_BYTES = 2 << 20;
/** If a piece takes this long, the next source is tried. */
const PIECE_MS = 15_000;
/** How many pieces a node sends at once, however many nodes ask. */
const MAX_SENT = 8;
const BUSY_MS = 200;
/** A piece up to this size is not worth a bulk connection. */
const SMALL_BYTES = 256 << 10;

/** With `isSuspect`, the node sends nothing. It checks its copy, and deletes a damaged one. */
export const BLOB = {
  schema: z.object({
    kind: z.literal("blob"),
    hash: hashSchema,
    offset: z.int().min(0),
    bytes: z.int().min(1).max(MAX_PIECE_BYTES),
    isSuspect: z.boolean(),
    /** Asks for what this upload has brought so far. */
    upload: z.uuid().optional(),
  }),
} as const;
type BlobRequest = z.infer<typeof BLOB.schema>;

export type Amount = Readonly<Record<"doneBytes" | "totalBytes", number>>;

/** Copies blobs from other nodes piece by piece, so that any source can continue a transfer. */
export class Transfers {
  readonly #store: ArtifactStore;
  readonly #read: Read<BlobRequest, Uint8Array>;
  readonly #nameOf: (node: NodeId) => string;
  readonly #running = new Map<string, Promise<unknown>>();
  #sent = 0;
  /** The pace of the upload that was followed last. */
  #followed: { readonly upload: string; readonly pace: Pace } | undefined;

  constructor(
    peers: Pick<Peers, "bytes">,
    store: ArtifactStore,
    allowance: Pick<Allowance, "requireBlob">,
    nameOf: (node: NodeId) => string,
  ) {
    this.#nameOf = nameOf;
    this.#store = store;
    this.#read = peers.bytes(
      BLOB,
      (asked, { from }) => {
        allowance.requireBlob(from, asked.hash);
        return this.#serve(asked);
      },
      ({ bytes }) => bytes > SMALL_BYTES,
    );
  }

  /** Returns a function that says how far the blobs are that this node lacks now. */
  meter(blobs: readonly BlobView[]): () => Amount {
    const store = this.#store;
    const lacking = blobs.filter(({ hash }) => store.blob(hash) === undefined);
    const arrived = (blob: BlobView): BlobView =>
      store.blob(blob.hash) ? blob : { ...blob, storedBytes: store.partBytes(blob.hash) };
    const totalBytes = storedBytesOf(lacking);
    return () => ({
      doneBytes: Math.min(totalBytes, storedBytesOf(lacking.map(arrived))),
      totalBytes,
    });
  }

  /** Gets the blobs that this node lacks. Throws the OrchError of the last source that had one. */
  async fetch(
    blobs: readonly BlobView[],
    sources: readonly NodeId[],
    signal: AbortSignal,
  ): Promise<void> {
    const pace = new Pace(DELAY_MS, PIECE_BYTES);
    const order = new Set(sources);
    for (const blob of blobs) {
      const { hash } = blob;
      // Two writers would mix their bytes.
      while (this.#running.has(hash)) await this.#running.get(hash)?.catch(() => undefined);
      if (this.#store.blob(hash) !== undefined) continue;
      await this.#alone(hash, this.#fetch(blob, order, pace, signal));
    }
  }

  /** Gets the first `bytes` of a blob that is being uploaded to `source`. `fetch` resumes there. */
  async follow(
    { upload, hash, bytes }: Readonly<{ upload: string; hash: string; bytes: number }>,
    source: NodeId,
    signal: AbortSignal,
  ): Promise<void> {
    if (this.#running.has(hash) || this.#store.blob(hash) !== undefined) return;
    if (this.#followed?.upload !== upload)
      this.#followed = { upload, pace: new Pace(DELAY_MS, PIECE_BYTES) };
    const { pace } = this.#followed;
    await this.#alone(hash, this.#download({ hash, upload }, bytes, source, pace, signal));
  }

  #alone(hash: string, work: Promise<unknown>): Promise<unknown> {
    const done = work.finally(() => this.#running.delete(hash));
    this.#running.set(hash, done);
    return done;
  }

  /** Moves a source that does not answer to the end, so that the next blob does not wait for it. */
  async #fetch(
    blob: BlobView,
    sources: Set<NodeId>,
    pace: Pace,
    signal: AbortSignal,
  ): Promise<void> {
    const { hash } = blob;
    const queue = [...sources];
    const message = `No other node has the file ${hash.slice(0, 19)} any longer`;
    let failure: unknown = new OrchError(fault("not-found", message, "", { hash }));
    for (let source = queue.shift(); source !== undefined; source = queue.shift()) {
      const isResumed = this.#store.partBytes(hash) > 0;
      try {
        // Compression adds little to data that it cannot shrink.
        const maxBytes = blob.bytes * 1.1 + PIECE_BYTES;
        if (!(await this.#download({ hash }, maxBytes, source, pace, signal)))
          await rm(this.#store.partPath(hash), { force: true });
        // The first bytes may be from any client's upload, so they may unpack to any size.
        await this.#store.admit(hash, hash, blob.bytes, blob).catch((error: unknown) => {
          throw faultOf(error).code === "too-large" ? damaged(hash, "it is too long") : error;
        });
        return;
      } catch (error) {
        signal.throwIfAborted();
        const { code } = faultOf(error);
        if (code === "data-unwritable") throw error;
        if (code === "overloaded") await delay(BUSY_MS * Math.random(), undefined, { signal });
        // The first bytes may have come from a source that has compressed the blob differently.
        if (code === "overloaded" || (code === "data-damaged" && isResumed)) queue.push(source);
        else if (code === "data-damaged") this.#suspect(source, hash);
        if (code === "unreachable" && sources.delete(source)) sources.add(source);
        if (code !== "not-found") failure = error;
      }
    }
    throw failure;
  }

  /** Returns true at the end of the source's file, and false if it has `maxBytes` before that. */
  async #download(
    file: Pick<BlobRequest, "hash" | "upload">,
    maxBytes: number,
    source: NodeId,
    pace: Pace,
    signal: AbortSignal,
  ): Promise<boolean> {
    const { hash } = file;
    for (let offset = this.#store.partBytes(hash); offset < maxBytes;) {
      const [{ bytes }, beginMs] = [pace, performance.now()];
      const late = AbortSignal.timeout(PIECE_MS);
      const asked = { kind: "blob", ...file, offset, bytes, isSuspect: false } as const;
      const chunks: Uint8Array[] = [];
      let got = 0;
      try {
        for await (const chunk of this.#read(source, asked, AbortSignal.any([signal, late]))) {
          chunks.push(chunk);
          got += chunk.length;
          if (got > bytes) break;
        }
      } catch (error) {
        if (!late.aborted) throw error;
        const message = `Node ${this.#nameOf(source)} has sent nothing for ${PIECE_MS / 1000} s`;
        throw new OrchError(fault("unreachable", message, ""), error);
      }
      if (got === bytes) pace.took(performance.now() - beginMs);
      await this.#store.write(hash, offset, chunks);
      if (got < bytes) return true;
      offset += got;
    }
    return false;
  }

  #suspect(source: NodeId, hash: string): void {
    const asked = { kind: "blob", hash, offset: 0, bytes: 1, isSuspect: true } as const;
    Array.fromAsync(this.#read(source, asked, AbortSignal.timeout(PIECE_MS))).catch(() => []);
  }

  async *#serve({
    hash,
    offset,
    bytes,
    isSuspect,
    upload,
  }: BlobRequest): AsyncIterable<Uint8Array> {
    if (this.#sent >= MAX_SENT && !isSuspect)
      throw new OrchError(fault("overloaded", "The node is busy with other transfers", ""));
    this.#sent += 1;
    try {
      if (isSuspect) await this.#store.check(hash);
      else yield* this.#store.piece(hash, offset, bytes, upload);
    } finally {
      this.#sent -= 1;
    }
  }
}
