import { mkdir, open, readdir, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import type { SnapshotId, SnapshotMeta } from "../../consensus/snapshot.ts";
import { syncFolder } from "../../io/files.ts";
import { fault, OrchError } from "../../lib/errors.ts";
import type { SnapshotDownload, SnapshotSum } from "../core/ports/disk.ts";
import { damaged, unwritable } from "./errors.ts";
import { FailStop } from "./fail-stop.ts";
import { SNAPSHOT_FOLDER } from "./layout.ts";
import type { LogKey } from "./log-key.ts";
import { Damage, textOfMarker } from "./records.ts";
import type { Marker } from "./records.ts";
import { DownloadFile } from "./snapshot-download.ts";
import { openIfThere, SnapshotReader, SnapshotWriter } from "./snapshot-file.ts";

/**
 * The snapshots of a data folder, one file each:
 *
 *     <index>-<term>-<chunks>-<crc>.snapshot  complete and durable
 *     <index>-<term>-<chunks>-<crc>.part      an unfinished download; at most one
 *     <number>.new                            a snapshot that is being saved
 *
 * A file gets its final name after it was synced. The name contains the checksum, so a snapshot of
 * the same entry with other content cannot replace the file that the log's marker names. The node
 * uses a snapshot as soon as the log's marker names it. After the write of that marker, the files
 * of older snapshots are removed. So after a crash at any moment, the file that the marker names
 * exists, and the next start removes all other snapshots. For a call of saveSnapshot and then a
 * write with a compaction, strace shows:
 *
 *     pwrite64(26, header); pwritev(26, chunk) …; pwritev(26, marker)
 *     fsync(26); rename("1.new", "2-1-2-f3b8469f.snapshot"); openat("snapshots") = 26; fsync(26)
 *     write(1, "-- saveSnapshot resolved, write called")
 *     pwrite64(22, the record, O_DSYNC)
 *     write(1, "-- write resolved")
 *     unlink("1-1-2-f3b8469f.snapshot")
 */
export class SnapshotFolder {
  readonly #dataDir: string;
  readonly #path: string;
  readonly #key: LogKey;
  readonly #failStop: FailStop;
  /**
   * The complete and durable snapshots, by the names of their files, in the order in which they
   * were saved.
   */
  readonly #saved = new Map<string, Marker>();
  #numbers = 0;
  #download: DownloadFile | null = null;
  /** Settles when the last `receive` has ended. Never rejects. */
  #receiving: Promise<unknown> = Promise.resolve();

  private constructor(dataDir: string, marker: Marker | null, key: LogKey, failStop: FailStop) {
    this.#dataDir = dataDir;
    this.#path = join(dataDir, SNAPSHOT_FOLDER);
    this.#key = key;
    this.#failStop = failStop;
    if (marker !== null) this.#saved.set(fileOf(marker), marker);
  }

  /**
   * Opens the folder. `marker` is the log's marker, or null if it has none. First checks the whole
   * file that the marker names, and only then removes files that are no longer needed. Throws
   * OrchError data-damaged or data-unwritable.
   */
  static async open(
    dataDir: string,
    marker: Marker | null,
    key: LogKey,
    failStop: FailStop,
  ): Promise<SnapshotFolder> {
    const folder = new SnapshotFolder(dataDir, marker, key, failStop);
    if (marker !== null) await folder.#verify(marker);
    await folder.#writing(() => folder.#tidy(marker));
    return folder;
  }

  /** Reads the snapshot that `marker` names, and changes nothing. Throws OrchError. */
  static async chunksOf(
    dataDir: string,
    marker: Marker,
    key: LogKey,
  ): Promise<readonly Uint8Array[]> {
    const folder = new SnapshotFolder(dataDir, marker, key, new FailStop());
    await folder.#verify(marker);
    return Array.fromAsync(folder.read(marker.meta, 0));
  }

  /** Makes a snapshot durable. Throws OrchError data-unwritable, and any error of `chunks`. */
  async save(
    { index, term, membership }: SnapshotMeta,
    chunks: Iterable<Uint8Array> | AsyncIterable<Uint8Array>,
  ): Promise<void> {
    const path = join(this.#path, `${++this.#numbers}${NEW}`);
    await this.#failStop.run(async () => {
      try {
        const writer = await this.#writing(() =>
          SnapshotWriter.create(path, { index, term }, this.#key),
        );
        try {
          // Each write runs on another thread, so the event loop can do other work between two
          // chunks.
          for await (const chunk of chunks) await this.#writing(() => writer.add(chunk));
          await this.#publish(path, await this.#writing(() => writer.finish(membership)));
        } finally {
          await writer.close();
        }
      } catch (error) {
        await removeIfPossible(path);
        throw error;
      }
    });
  }

  /** Writes a saved snapshot again, unless all its chunks are sealed. Throws OrchError. */
  async seal(marker: Marker): Promise<void> {
    const isPlain = await this.#writing(async () => {
      const file = await open(join(this.#path, fileOf(marker)), "r");
      try {
        const reader = new SnapshotReader(file, this.#key);
        await reader.start(marker.meta);
        // A log never loses its key, so no plain chunk follows a sealed one.
        return await reader.isAtPlainChunk();
      } finally {
        await file.close();
      }
    }, "cannot open");
    if (isPlain) await this.save(marker.meta, this.#read(marker, 0));
  }

  /**
   * The most recently saved snapshot of this entry; null if there is none, or if it was removed.
   */
  find({ index, term }: SnapshotId): Marker | null {
    const of = [...this.#saved.values()].filter(
      ({ meta }) => meta.index === index && meta.term === term,
    );
    return of.at(-1) ?? null;
  }

  /**
   * Reads the chunks of a snapshot from number `from` on, and checks each of them. Throws OrchError
   * not-found or data-damaged.
   */
  async *read(id: SnapshotId, from: number): AsyncGenerator<Uint8Array, void, undefined> {
    const marker = this.find(id);
    if (marker === null || from > marker.sum.chunks) throw this.#notFound(id, from);
    yield* this.#read(marker, from);
  }

  async *#read(marker: Marker, from: number): AsyncGenerator<Uint8Array, void, undefined> {
    const id = marker.meta;
    const file = await openIfThere(join(this.#path, fileOf(marker)), "r");
    if (file === null) throw this.#notFound(id, from);
    try {
      const reader = new SnapshotReader(file, this.#key);
      await reader.start(id);
      for (let number = 0; number < from; number++) await reader.skip();
      for (;;) {
        const chunk = await reader.next();
        if (chunk === null) break;
        yield chunk;
      }
      checkSame(reader, marker);
    } catch (error) {
      throw error instanceof Damage ? this.#damaged(id, error) : error;
    } finally {
      await file.close();
    }
  }

  /** See Disk.receiveSnapshot. */
  receive(id: SnapshotId, sum: SnapshotSum): Promise<SnapshotDownload> {
    const inbox = this.#receiving.then(() => this.#failStop.run(() => this.#receive(id, sum)));
    this.#receiving = inbox.catch(() => {});
    return inbox;
  }

  /**
   * Removes snapshots that are older than this marker, which must be durable. If a file cannot be
   * removed, the next start removes it.
   */
  async prune(marker: Marker): Promise<void> {
    const { index, term } = marker.meta;
    const older = [...this.#saved].filter(
      ([, { meta }]) => meta.index < index || (meta.index === index && meta.term !== term),
    );
    for (const [name] of older) this.#saved.delete(name);
    for (const [name] of older) await removeIfPossible(join(this.#path, name));
  }

  /** Ends the download, if there is one, and keeps its file. */
  async close(): Promise<void> {
    await this.#receiving;
    await this.#download?.close();
  }

  async #receive(id: SnapshotId, sum: SnapshotSum): Promise<SnapshotDownload> {
    await this.#download?.close();
    const name = `${nameOf(id, sum)}${PART}`;
    const path = join(this.#path, name);
    const writer = await this.#writing(() => this.#part(name, id));
    this.#download = new DownloadFile({ path, id, sum }, writer, {
      durably: (work) => this.#failStop.run(() => this.#writing(work)),
      publish: (marker) => this.#publish(path, marker),
    });
    return this.#download;
  }

  /** Continues a file, or begins a new one. Removes all other unfinished downloads. */
  async #part(name: string, id: SnapshotId): Promise<SnapshotWriter> {
    const path = join(this.#path, name);
    const others = (await readdir(this.#path)).filter((file) => file !== name);
    for (const file of others) if (file.endsWith(PART)) await rm(join(this.#path, file));
    try {
      return (
        (await SnapshotWriter.resume(path, id, this.#key)) ??
        (await SnapshotWriter.create(path, id, this.#key))
      );
    } catch (error) {
      // The kernel may treat data as written although it never reached the disk, so the next start
      // must not continue this file.
      await removeIfPossible(path);
      throw error;
    }
  }

  /** Gives a synced file its final name. */
  async #publish(path: string, marker: Marker): Promise<void> {
    const name = fileOf(marker);
    await this.#writing(async () => {
      await rename(path, join(this.#path, name));
      await syncFolder(this.#path);
    });
    this.#saved.delete(name);
    this.#saved.set(name, marker);
  }

  async #verify(marker: Marker): Promise<void> {
    const name = fileOf(marker);
    const { meta } = marker;
    const file = await this.#writing(() => openIfThere(join(this.#path, name), "r"), "cannot open");
    if (file === null)
      throw damaged(
        this.#dataDir,
        `the snapshot of entry ${meta.index} is missing (${SNAPSHOT_FOLDER}/${name}), but the log begins from it`,
      );
    try {
      const reader = new SnapshotReader(file, this.#key);
      await reader.start(meta);
      while ((await reader.next()) !== null);
      checkSame(reader, marker);
    } catch (error) {
      throw error instanceof Damage ? this.#damaged(meta, error) : error;
    } finally {
      await file.close();
    }
  }

  /**
   * Creates the folder if it does not exist, and removes files of orch that are no longer needed.
   */
  async #tidy(marker: Marker | null): Promise<void> {
    await mkdir(this.#path, { recursive: true, mode: 0o700 });
    // Sync even if the folder existed, because the process that created it may have been killed
    // before it could sync.
    await syncFolder(this.#dataDir);
    const names = await readdir(this.#path);
    const parts = names
      .filter((name) => name.endsWith(PART) && indexOfName(name) > (marker?.meta.index ?? 0))
      .toSorted((a, b) => indexOfName(b) - indexOfName(a));
    const wanted = new Set([...(marker === null ? [] : [fileOf(marker)]), ...parts.slice(0, 1)]);
    for (const name of names) {
      const ours = [WHOLE, PART, NEW].some((ending) => name.endsWith(ending));
      if (ours && !wanted.has(name)) await rm(join(this.#path, name));
    }
  }

  async #writing<T>(work: () => Promise<T>, what = "cannot write"): Promise<T> {
    try {
      return await work();
    } catch (error) {
      throw error instanceof OrchError
        ? error
        : unwritable(this.#dataDir, `${what} a snapshot`, error);
    }
  }

  #damaged(id: SnapshotId, damage: Damage): OrchError {
    const what = `the snapshot of entry ${id.index} is damaged: ${damage.message}`;
    return damaged(this.#dataDir, what, damage);
  }

  #notFound({ index, term }: SnapshotId, from: number): OrchError {
    return new OrchError(
      fault(
        "not-found",
        `This node no longer has chunk ${from} of the snapshot of entry ${index}, term ${term}`,
        "Request the newer snapshot instead.",
        { index, term, from },
      ),
    );
  }
}

const WHOLE = ".snapshot";
const PART = ".part";
const NEW = ".new";

function nameOf({ index, term }: SnapshotId, { chunks, crc }: SnapshotSum): string {
  return `${index}-${term}-${chunks}-${crc.toString(16).padStart(8, "0")}`;
}

function fileOf({ meta, sum }: Marker): string {
  return `${nameOf(meta, sum)}${WHOLE}`;
}

/** The index in the name of a file; 0 if it has none. */
function indexOfName(name: string): number {
  return Number(/^(\d+)-/u.exec(name)?.[1] ?? 0);
}

/**
 * Throws Damage if the file does not have this marker, because even an intact file may be the wrong
 * one.
 */
function checkSame(reader: SnapshotReader, marker: Marker): void {
  if (reader.marker === null || textOfMarker(reader.marker) !== textOfMarker(marker))
    throw new Damage("it is not the one that the log names");
}

/** Removes a file. If that fails, the next start removes it. */
async function removeIfPossible(path: string): Promise<void> {
  await rm(path, { force: true }).catch(() => {});
}
