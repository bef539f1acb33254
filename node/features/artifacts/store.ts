import { constants, existsSync, fstatSync, readdirSync, statSync } from "node:fs";
import { mkdir, open, rename, rm, stat } from "node:fs/promises";
import { dirname, join } from "node:path";
import { type BlobView, type Manifest, manifestSchema } from "../../../contract/artifacts.ts";
import { readJsonFile, replaceFile, syncFolder } from "../../../io/files.ts";
import { sum } from "../../../lib/collections.ts";
import { fault, messageOf, OrchError } from "../../../lib/errors.ts";
import { contentOfBlob, hashOfFile } from "../../../runtime/blobs.ts";
import { noteGarbage, withGarbage } from "../../../io/garbage.ts";
import { idOf } from "./manifest.ts";
import { PartChecks } from "./part-checks.ts";
import { tooLarge } from "./scopes.ts";

/** Unwritten data of a large file would delay the log's next sync on the same disk. */
const SYNC_BYTES = 16 << 20;
/** How long the remains of a broken transfer wait for the next attempt. */
const REMAINS_MS = 3_600_000;
const UUID_LENGTH = 36;
/** The machine is short of file handles or memory, which says nothing about a file. */
const SHORTAGE = /^(?:EMFILE|ENFILE|ENOMEM):/u;

/**
 * The artifacts on one node's disk. The folder may be deleted at any time.
 *
 *     manifests/ID   one for each artifact, written after its blobs
 *     blobs/HASH     checked and synced before they get this name
 *     parts/NAME     what is still arriving
 *
 * A blob stays while a manifest names it or `using` runs.
 */
export class ArtifactStore {
  readonly folder: string;
  readonly #manifests = new Map<string, Manifest>();
  readonly #notedAtMs = new WeakMap<Manifest, number>();
  readonly #blobs = new Map<string, BlobView>();
  readonly #checks = new PartChecks();
  readonly #uses = new Set<readonly string[]>();
  /** Renames and deletions run one after the other, so that an old deletion hits no new file. */
  #changes: Promise<unknown> = Promise.resolve();

  constructor(folder: string) {
    this.folder = folder;
    for (const name of this.#namesIn("manifests")) {
      const manifest = readManifest(join(folder, "manifests", name));
      if (manifest !== null && idOf(manifest) === name) this.#note(manifest);
    }
  }

  /** The artifacts whose blobs are all on the disk. */
  manifests(isAsked: (manifest: Manifest) => boolean = () => true): readonly Manifest[] {
    return [...this.#manifests.values()].filter(
      (manifest) => isAsked(manifest) && manifest.blobs.every(({ hash }) => this.blob(hash)),
    );
  }

  /** For how long this process has had one of its `manifests`, by its own steady clock. */
  ageMsOf(manifest: Manifest): number {
    const nowMs = performance.now();
    return nowMs - (this.#notedAtMs.get(manifest) ?? nowMs);
  }

  blob(hash: string): BlobView | undefined {
    return existsSync(this.blobPath(hash)) ? this.#blobs.get(hash) : undefined;
  }

  /** The blobs that manifests name. */
  get keptBlobs(): readonly BlobView[] {
    return [...this.#manifests.values()].flatMap(({ blobs }) => blobs);
  }

  partPath(part: string): string {
    return join(this.folder, "parts", part.replace("sha256:", ""));
  }

  partBytes(part: string): number {
    return statSync(this.partPath(part), { throwIfNoEntry: false })?.size ?? 0;
  }

  /** The size of all parts but this one. */
  otherPartsBytes(part: string): number {
    return sum(this.#namesIn("parts").map((name) => this.partBytes(name))) - this.partBytes(part);
  }

  /** Writes a piece of a part. If that fails, the part is deleted, because the disk may be full. */
  write(part: string, offset: number, chunks: readonly Uint8Array[]): Promise<void> {
    return this.#checks.inTurn(part, () => this.#write(part, offset, chunks));
  }

  async #write(part: string, offset: number, chunks: readonly Uint8Array[]): Promise<void> {
    const path = this.partPath(part);
    const bytes = sum(chunks.map(({ length }) => length));
    noteGarbage(bytes);
    try {
      await mkdir(dirname(path), { recursive: true, mode: 0o700 });
      await using file = await open(path, constants.O_WRONLY | constants.O_CREAT, 0o600);
      const checked = this.#checks.add(
        part,
        { offset, fileBytes: fstatSync(file.fd).size },
        chunks,
      );
      const end = offset + bytes;
      if (offset + (await file.writev(chunks, offset)).bytesWritten < end)
        throw new Error("the disk is full");
      if (Math.floor(end / SYNC_BYTES) > Math.floor(offset / SYNC_BYTES)) await file.datasync();
      await checked;
    } catch (error) {
      void this.#checks.end(part);
      await rm(path, { force: true }).catch(() => undefined);
      const message = `Cannot write to ${this.folder}: ${messageOf(error)}`;
      throw new OrchError(fault("data-unwritable", message, "Free space on that disk."), error);
    }
  }

  /**
   * Makes a complete part a blob. Deletes it and throws OrchError `data-damaged` if it is not, and
   * `too-large` if it has more than `maxBytes` uncompressed.
   * An exact copy of the blob `verified` of another node is not unpacked again.
   */
  admit(
    part: string,
    hash: string,
    maxBytes: number = Infinity,
    verified?: BlobView,
  ): Promise<BlobView> {
    return this.#checks.inTurn(part, () => this.#admit(part, hash, maxBytes, verified));
  }

  async #admit(
    part: string,
    hash: string,
    maxBytes: number,
    verified?: BlobView,
  ): Promise<BlobView> {
    const path = this.partPath(part);
    const early = await this.#checks.end(part);
    const whole = early?.storedBytes === this.partBytes(part) ? early : null;
    const known = whole && whole.storedHash === verified?.storedHash ? verified : whole;
    const isChecked = known?.hash === hash && known.bytes <= maxBytes;
    let bytes = isChecked ? known.bytes : 0;
    try {
      for await (const chunk of isChecked ? [] : withGarbage(contentOfBlob(path, hash))) {
        bytes += chunk.length;
        if (bytes > maxBytes) throw tooLarge();
      }
    } catch (error) {
      if (SHORTAGE.test(messageOf(error))) throw error;
      await rm(path, { force: true });
      throw bytes > maxBytes ? error : damaged(hash, error);
    }
    await using file = await open(path);
    await file.sync();
    const storedHash = whole?.storedHash ?? (await hashOfFile(path));
    const blob = { hash, bytes, storedBytes: (await file.stat()).size, storedHash };
    await this.#change(async () => {
      await mkdir(join(this.folder, "blobs"), { recursive: true, mode: 0o700 });
      await rename(path, this.blobPath(hash));
      this.#blobs.set(hash, blob);
    });
    return blob;
  }

  /**
   * A piece of a blob as it is stored, or as far as `upload` has brought it. It is shorter than
   * `bytes` only at the end.
   */
  async *piece(
    hash: string,
    start: number,
    bytes: number,
    upload?: string,
  ): AsyncIterable<Uint8Array> {
    const path =
      upload === undefined ? this.blobPath(hash) : this.partPath(uploadPart(upload, hash));
    const file = await open(path).catch((error: unknown) => {
      throw new OrchError(fault("not-found", `The node no longer has ${hash}`, ""), error);
    });
    yield* withGarbage(
      file.createReadStream({ start, end: start + bytes - 1, highWaterMark: 256 << 10 }),
    );
  }

  /** The uncompressed bytes. A damaged blob is deleted, and the error is `data-damaged`. */
  async *content(hash: string): AsyncIterable<Uint8Array> {
    const chunks = withGarbage(contentOfBlob(this.blobPath(hash), hash))[Symbol.asyncIterator]();
    // A reader that fails says nothing about the blob, so only the errors of `next` count.
    const next = (): Promise<IteratorResult<Uint8Array>> =>
      chunks.next().catch(async (error: unknown) => {
        if (SHORTAGE.test(messageOf(error))) throw error;
        await this.#change(() => rm(this.blobPath(hash), { force: true }));
        throw damaged(hash, error);
      });
    try {
      for (let step = await next(); step.done !== true; step = await next()) yield step.value;
    } finally {
      await chunks.return?.();
    }
  }

  /** Reads a blob to its end, and throws like `content`. */
  async check(hash: string): Promise<void> {
    for await (const _ of this.content(hash));
  }

  /** Stores the manifest durably. Call this inside `using`, when all its blobs are here. */
  keep(manifest: Manifest): Promise<void> {
    return this.#change(async () => {
      const manifests = join(this.folder, "manifests");
      await mkdir(manifests, { recursive: true, mode: 0o700 });
      await syncFolder(join(this.folder, "blobs"));
      await replaceFile(join(manifests, idOf(manifest)), JSON.stringify(manifest));
      for (const folder of [manifests, this.folder, dirname(this.folder)]) await syncFolder(folder);
      this.#note(manifest);
    });
  }

  /** Does nothing if the artifact was pushed again after `addedAtMs`. */
  remove(id: string, addedAtMs: number): Promise<void> {
    return this.#change(async () => {
      const manifest = this.#manifests.get(id);
      if (manifest === undefined || manifest.addedAtMs > addedAtMs) return;
      await rm(join(this.folder, "manifests", id), { force: true });
      this.#manifests.delete(id);
      await this.#discard(manifest.blobs.map(({ hash }) => hash));
    });
  }

  /** Protects blobs while `work` runs. After a success, those without a manifest are deleted. */
  async using<T>(hashes: readonly string[], work: () => Promise<T>): Promise<T> {
    const use = [...hashes];
    this.#uses.add(use);
    // A deletion that has already begun must end before `work` looks for the blobs.
    const result = await this.#changes.then(work).finally(() => this.#uses.delete(use));
    await this.#change(() => this.#discard(use));
    return result;
  }

  /** Deletes incomplete artifacts, and the remains of transfers. */
  async sweep(nowMs: number): Promise<void> {
    const isOld = async (path: string): Promise<boolean> =>
      Math.abs(nowMs - ((await stat(path).catch(() => null))?.mtimeMs ?? nowMs)) > REMAINS_MS;
    const whole = new Set(this.manifests());
    for (const [id, manifest] of this.#manifests)
      if (!whole.has(manifest)) await this.remove(id, manifest.addedAtMs);
    // The parts of one upload begin with its id. The first ones must stay while the last arrives.
    const parts = Map.groupBy(this.#namesIn("parts"), (name) => name.slice(0, UUID_LENGTH));
    for (const paths of parts.values().map((names) => names.map((name) => this.partPath(name))))
      if ((await Promise.all(paths.map(isOld))).every(Boolean))
        for (const path of paths) await rm(path, { recursive: true, force: true });
    for (const part of this.#checks.parts)
      if (this.partBytes(part) === 0) void this.#checks.end(part);
    const kept = new Set(this.keptBlobs.map(({ hash }) => hash));
    for (const hash of this.#namesIn("blobs").map((name) => `sha256:${name}`))
      if (!kept.has(hash) && (await isOld(this.blobPath(hash))))
        await this.#change(() => this.#discard([hash]));
  }

  async #discard(hashes: readonly string[]): Promise<void> {
    const kept = new Set(this.keptBlobs.map(({ hash }) => hash));
    for (const hash of hashes) {
      if (kept.has(hash) || this.#uses.values().some((use) => use.includes(hash))) continue;
      this.#blobs.delete(hash);
      await rm(this.blobPath(hash), { force: true });
    }
  }

  #note(manifest: Manifest): void {
    this.#manifests.set(idOf(manifest), manifest);
    this.#notedAtMs.set(manifest, performance.now());
    for (const blob of manifest.blobs) this.#blobs.set(blob.hash, blob);
  }

  #change(change: () => Promise<void>): Promise<void> {
    const done = this.#changes.then(change);
    this.#changes = done.catch(() => undefined);
    return done;
  }

  blobPath(hash: string): string {
    return join(this.folder, "blobs", hash.replace("sha256:", ""));
  }

  #namesIn(folder: string): readonly string[] {
    const path = join(this.folder, folder);
    return existsSync(path) ? readdirSync(path) : [];
  }
}

/** The name of the part that an upload writes. */
export function uploadPart(upload: string, hash: string): string {
  return `${upload}-${hash}`;
}

/** A damaged manifest counts as missing, so the manager has the artifact copied again. */
function readManifest(path: string): Manifest | null {
  return readJsonFile(path, manifestSchema);
}

export function damaged(hash: string, cause: unknown): OrchError {
  const message = `The file with the hash ${hash.slice(0, 19)} is damaged: ${messageOf(cause)}`;
  return new OrchError(fault("data-damaged", message, "", { hash }), cause);
}
