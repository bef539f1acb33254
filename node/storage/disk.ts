import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { SnapshotId, SnapshotMeta } from "../../consensus/snapshot.ts";
import { assert } from "../../lib/assert.ts";
import { dataFormatAt, SEALED_DATA_FORMAT } from "../../lib/data-format.ts";
import { changesBetween } from "../../runtime/worker/checkpoint.ts";
import {
  type Disk,
  type DiskImage,
  type DiskWrite,
  type Identity,
  NO_WRITE,
  type SnapshotDownload,
  type SnapshotSum,
} from "../core/ports/disk.ts";
import { damaged, newer, unwritable } from "./errors.ts";
import { FailStop } from "./fail-stop.ts";
import { type DataDir, KEY_FILE, LOG_FOLDER, LOG_ID_FILE } from "./layout.ts";
import {
  beginningOf,
  carriedAfter,
  lastOf,
  oldestOf,
  placed,
  recordOf,
  Replay,
  stateAfter,
  compactionProblem,
} from "./log.ts";
import type { CarriedParts, LogState } from "./log.ts";
import { LogKey } from "./log-key.ts";
import { removeOldLogs } from "./old-logs.ts";
import { readSegments, type Tail } from "./read-segments.ts";
import { Damage, encodeRecord, NewerFormat } from "./records.ts";
import type { EncodedRecord, Marker } from "./records.ts";
import { sealRecord } from "./sealed-records.ts";
import { Segments } from "./segments.ts";
import { SnapshotFolder } from "./snapshots.ts";

/**
 * Implements the disk port with a write-ahead log. Each write is one record and one synced write to
 * a file. Writes run on another thread, so that the event loop continues while a disk hangs.
 *
 * - frames.ts: the bytes of a record, and how a torn record differs from a damaged one
 * - records.ts: the content of a record
 * - log-key.ts and sealed-records.ts: how records and snapshots are sealed
 * - log.ts: the state of the log after all its records
 * - segments.ts, read-segments.ts, tail-mark.ts: the files of the log
 * - snapshots.ts and snapshot-file.ts: the snapshots, which are files beside the log. First the
 *   file of a new snapshot becomes durable, then one record names it and compacts the log, and then
 *   older files are removed. So the snapshot that the log names always exists.
 *
 * Only the last record can be torn, because only one write runs at a time. A torn record was never
 * acknowledged, so it is cleared before anything else is written. Everything else that is not valid
 * is damage. Nothing damaged is ever cut off, because it may have been acknowledged.
 *
 * This code cannot detect that a valid log is too old. A log is too old if the disk has lost the
 * last synced write, or if the folder is an old copy. The other log holders notice it: see
 * node/core/disk-guard.ts.
 */
export interface OpenDisk {
  readonly disk: Disk;
  readonly image: DiskImage;
}

/**
 * Opens the log of a data folder and reads all of it. The disk's `close` also releases the folder.
 * Throws OrchError data-damaged (the message says what failed), data-newer or data-unwritable.
 * After an error the folder stays locked until the caller releases it.
 */
export async function openDisk(dir: DataDir): Promise<OpenDisk> {
  const key = new LogKey(dir.path);
  const { image, state, tail } = readLog(dir, key);
  if (image.identity !== null && !existsSync(join(dir.path, KEY_FILE))) {
    throw damaged(
      dir.path,
      `the node's key (${KEY_FILE}) is missing, but the log of node ${image.identity.node} is there`,
    );
  }
  const failStop = new FailStop();
  const snapshots = await SnapshotFolder.open(dir.path, state.marker, key, failStop);
  const segments = await takeOver(dir, tail);
  const disk = new LogDisk({ dir, key, segments, snapshots, failStop }, state, image, tail);
  return { disk, image };
}

interface Parts {
  readonly dir: DataDir;
  readonly key: LogKey;
  readonly segments: Segments;
  readonly snapshots: SnapshotFolder;
  readonly failStop: FailStop;
}

class LogDisk implements Disk {
  readonly #parts: Parts;
  #state: LogState;
  #kept: CarriedParts;
  #hasLargeCheckpoint = false;
  readonly #hadPlainRecord: boolean;
  /** Whether this process has sealed all that was written before the key existed. */
  #isSealed = false;
  /** Settles when the last write has ended. Never rejects. */
  #last: Promise<void> = Promise.resolve();
  /** Other work in progress, which `close` waits for. These promises never reject. */
  readonly #beside = new Set<Promise<void>>();
  #closing: Promise<void> | null = null;

  constructor(parts: Parts, state: LogState, kept: CarriedParts, tail: Tail) {
    this.#parts = parts;
    this.#state = state;
    this.#kept = kept;
    this.#hadPlainRecord = tail.hasPlainRecord;
    this.#removeDead();
  }

  write(write: DiskWrite, featureLevel: number = 0): Promise<void> {
    if (this.#closing !== null) return Promise.reject(closed());
    // Look for the snapshot now, not when this write's turn comes. It must already be durable when
    // `write` is called.
    const { dir, key, snapshots, failStop } = this.#parts;
    const saved = write.compaction === null ? null : snapshots.find(write.compaction.meta);
    const commit = async (): Promise<void> => {
      const format = dataFormatAt(featureLevel);
      await dir.raiseFormat(format);
      if (format >= SEALED_DATA_FORMAT && !key.exists) await key.create();
      if (key.exists && !this.#isSealed) await this.#sealEarlierWrites();
      // The snapshot may have been begun before the key existed.
      if (key.exists && saved !== null) await snapshots.seal(saved);
      await this.#commit(write, saved);
    };
    const done = this.#last.then(() => failStop.run(commit));
    this.#last = done.catch(() => {});
    return done;
  }

  saveSnapshot(meta: SnapshotMeta, chunks: Iterable<Uint8Array>): Promise<void> {
    if (this.#closing !== null) return Promise.reject(closed());
    return this.#waitedFor(this.#parts.snapshots.save(meta, chunks));
  }

  findSnapshot(id: SnapshotId): Promise<Marker | null> {
    return Promise.resolve(this.#parts.snapshots.find(id));
  }

  readSnapshot(id: SnapshotId, from: number): AsyncIterable<Uint8Array> {
    return this.#parts.snapshots.read(id, from);
  }

  receiveSnapshot(id: SnapshotId, sum: SnapshotSum): Promise<SnapshotDownload> {
    if (this.#closing !== null) return Promise.reject(closed());
    return this.#parts.snapshots.receive(id, sum);
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    const { dir, segments, snapshots } = this.#parts;
    await this.#last;
    await Promise.all(this.#beside);
    await snapshots.close();
    await segments.close();
    dir.release();
  }

  /**
   * Writes the snapshot and the log again, so that their plain files are removed. After a crash,
   * the first write of the next process does what is left.
   */
  async #sealEarlierWrites(): Promise<void> {
    const { dir, key, segments, snapshots } = this.#parts;
    if (this.#state.marker !== null) await snapshots.seal(this.#state.marker);
    if (this.#hadPlainRecord) {
      await segments.settle();
      const { hardState, entries } = readLog(dir, key).image;
      segments.turnNext();
      await this.#commit({ ...NO_WRITE, hardState, entries }, null);
    }
    this.#isSealed = true;
  }

  #sealed(record: EncodedRecord): EncodedRecord {
    const { key } = this.#parts;
    return key.exists ? sealRecord(record, key) : record;
  }

  async #commit(write: DiskWrite, saved: Marker | null): Promise<void> {
    if (isEmpty(write)) return;
    const { dir, segments, snapshots } = this.#parts;
    if (write.identity?.memberKey !== undefined && this.#kept.identity?.memberKey === undefined) {
      // Earlier records and logs have the secrets of a full member.
      segments.turnNext();
      await removeOldLogs(dir.path);
    }
    const record = recordOf(write, saved);
    const wrong = compactionProblem(this.#state, write, saved);
    assert(wrong === null, wrong ?? "");
    const begin = { base: this.#state.base, last: lastOf(this.#state) };
    const next = stateAfter(this.#state, record);
    assert(typeof next !== "string", typeof next === "string" ? next : "");
    const kept = carriedAfter(this.#kept, write);
    const workerChanges = write.worker && changesBetween(this.#kept.worker, write.worker);
    const isShort = workerChanges !== null && this.#hasLargeCheckpoint;
    const encoded = encodeRecord(isShort ? { ...record, worker: null, workerChanges } : record);
    if (workerChanges !== null && encoded.bytes > LARGE_RECORD_BYTES)
      this.#hasLargeCheckpoint = true;
    // If this write has all that is left of the log, no byte of an earlier entry need stay.
    const firstNew = write.entries[0]?.index ?? lastOf(next) + 1;
    if (write.compaction !== null && firstNew === next.base.index + 1) segments.turnNext();
    const segment = await segments
      .append(this.#sealed(encoded), () =>
        this.#sealed(encodeRecord(beginningOf(record, begin, next, kept))),
      )
      .catch((error: unknown) => {
        throw unwritable(dir.path, "cannot write to the log", error);
      });
    this.#state = placed(next, record, segment);
    this.#kept = kept;
    this.#removeDead();
    // The write does not wait until older snapshots are removed. If some remain, the next start
    // removes them.
    if (saved !== null) void this.#waitedFor(snapshots.prune(saved));
  }

  #removeDead(): void {
    this.#parts.segments.removeBefore(oldestOf(this.#state) ?? Number.MAX_SAFE_INTEGER);
  }

  #waitedFor(work: Promise<void>): Promise<void> {
    const settled = work.catch(() => {}).finally(() => this.#beside.delete(settled));
    this.#beside.add(settled);
    return work;
  }
}

/** A smaller checkpoint is written whole, because that takes hardly longer than its change. */
const LARGE_RECORD_BYTES = 64 * 1024;

function closed(): Error {
  return new Error("The disk is closed");
}

function isEmpty(write: DiskWrite): boolean {
  const { identity, hardState, compaction, worker, starts, tally, entries } = write;
  const parts = identity ?? hardState ?? compaction ?? worker ?? starts ?? tally;
  return parts === null && entries.length === 0;
}

/**
 * The last identity that can be read from the log of a folder, even if the log is damaged. Null if
 * there is none.
 */
export function lastIdentity(path: string): Identity | null {
  let identity: Identity | null = null;
  try {
    const logId = readFileSync(join(path, LOG_ID_FILE), "utf8").trim();
    readSegments(join(path, LOG_FOLDER), logId, new LogKey(path), (record) => {
      identity = record.identity ?? identity;
    });
  } catch {
    // What was read before the damage is enough.
  }
  return identity;
}

/** Reads the whole log, and changes nothing. Throws OrchError. */
export function readLog(
  dir: Pick<DataDir, "path" | "logId">,
  key: LogKey,
): {
  image: DiskImage;
  state: LogState;
  tail: Tail;
} {
  const replay = new Replay();
  try {
    const tail = readSegments(join(dir.path, LOG_FOLDER), dir.logId, key, (record, segment) =>
      replay.add(record, segment),
    );
    return { ...replay.end(), tail };
  } catch (error) {
    if (error instanceof NewerFormat) throw newer(dir.path, error.message, error);
    if (error instanceof Damage)
      throw damaged(dir.path, `the log is damaged: ${error.message}`, error);
    throw unwritable(dir.path, "cannot open the log", error);
  }
}

async function takeOver(dir: DataDir, tail: Tail): Promise<Segments> {
  let segments: Segments | undefined;
  try {
    segments = new Segments(join(dir.path, LOG_FOLDER), dir.logId, tail);
    // After a crash or an older release, the mark may be behind.
    await segments.markTail();
    return segments;
  } catch (error) {
    await segments?.close();
    throw unwritable(dir.path, "cannot open the log", error);
  }
}
