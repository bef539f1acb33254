import type { Entry, HardState, RaftId } from "../../../consensus/message.ts";
import {
  type LogBase,
  type LogCompaction,
  type SnapshotId,
  type SnapshotMeta,
  WHOLE_LOG,
} from "../../../consensus/snapshot.ts";
import type { DiskPosition } from "../../../consensus/wire.ts";
import type { WorkerCheckpoint } from "../../../runtime/worker/checkpoint.ts";
import type { NodeId } from "../../../state/ids.ts";

/** The disk port: the data that a node keeps through a crash, and how it writes them. */

/**
 * The node's id and its cluster. Written when the node is admitted, and whenever its peers or its
 * secrets change.
 */
export interface Identity extends HeldSecrets {
  readonly clusterId: string;
  readonly node: NodeId;
  readonly raftId: RaftId;
  /**
   * The last known addresses of other nodes, by which a restarted node finds its cluster. They may
   * be old.
   */
  readonly peers: readonly Peer[];
  /** The address through which the node joined; absent if it founded the cluster. */
  readonly joinAddress?: JoinAddress;
}

/** See `ClusterSecrets`. Each is 32 bytes in base64url. A worker's two secrets are empty. */
export interface HeldSecrets {
  readonly joinSecret: string;
  readonly memberSecret: string;
  /** Set on a worker, and only there. */
  readonly memberKey?: string | undefined;
}

/**
 * Where a person said that a member is. The member may not know this address. A host name is
 * resolved again for each dial, so it finds the member after a move.
 */
export interface JoinAddress {
  readonly id: NodeId;
  /** A multiaddr. */
  readonly address: string;
}

export interface Peer {
  readonly id: NodeId;
  readonly raftId: RaftId;
  readonly addresses: readonly string[];
}

/** One start of this node, as its own disk remembers it. */
export interface DiskStart {
  /** The start's random id. */
  readonly id: number;
  /** The number of the first write of this start. */
  readonly firstWrite: number;
}

/**
 * The number of a write, and the disk positions of the other log holders at that time. The tally is
 * part of every write, so it needs no extra write.
 */
export interface DiskTally {
  readonly write: number;
  readonly seen: readonly SeenDisk[];
}

export interface SeenDisk extends DiskPosition {
  readonly raftId: RaftId;
}

/** The data that were durable when the node started. */
export interface DiskImage {
  /** Null: the node has not been admitted yet. */
  readonly identity: Identity | null;
  readonly hardState: HardState;
  /**
   * The snapshot to start from, which `readSnapshot` reads. Null: there is none, and the log is
   * complete.
   */
  readonly snapshot: SnapshotMeta | null;
  /**
   * Where the log begins: the index and term just before its first entry. This index is never above
   * the snapshot's.
   */
  readonly base: LogBase;
  /** The log from `base.index + 1` on, without gaps. */
  readonly entries: readonly Entry[];
  readonly worker: WorkerCheckpoint | null;
  /** The last starts of this node, oldest first. */
  readonly starts: readonly DiskStart[];
  readonly tally: DiskTally;
}

/**
 * One atomic write. Parts that are null or empty stay as they are on the disk. The compaction comes
 * first. Then `entries` replace all entries from their first index on. Afterwards this must hold:
 * base.index <= snapshot.index <= hardState.commit <= the last entry's index.
 */
export interface DiskWrite {
  readonly identity: Identity | null;
  readonly hardState: HardState | null;
  readonly compaction: LogCompaction | null;
  readonly entries: readonly Entry[];
  readonly worker: WorkerCheckpoint | null;
  readonly starts: readonly DiskStart[] | null;
  readonly tally: DiskTally | null;
}

export const NO_WRITE: DiskWrite = {
  identity: null,
  hardState: null,
  compaction: null,
  entries: [],
  worker: null,
  starts: null,
  tally: null,
};

export const EMPTY_DISK: DiskImage = {
  identity: null,
  hardState: { term: 0, vote: 0, commit: 0 },
  snapshot: null,
  base: WHOLE_LOG,
  entries: [],
  worker: null,
  starts: [],
  tally: { write: 0, seen: [] },
};

/** The content of a disk after a write. All adapters must agree with this. */
export function afterWrite(image: DiskImage, write: DiskWrite): DiskImage {
  const { compaction } = write;
  const base = compaction?.base ?? image.base;
  const kept =
    compaction?.dropLog === true ? [] : image.entries.slice(base.index - image.base.index);
  const [first] = write.entries;
  const entries =
    first === undefined ? kept : [...kept.slice(0, first.index - base.index - 1), ...write.entries];
  return {
    identity: write.identity ?? image.identity,
    hardState: write.hardState ?? image.hardState,
    snapshot: compaction?.meta ?? image.snapshot,
    base,
    entries,
    worker: write.worker ?? image.worker,
    starts: write.starts ?? image.starts,
    tally: write.tally ?? image.tally,
  };
}

/** The checksum of a snapshot. It shows whether the snapshot is complete and undamaged. */
export interface SnapshotSum {
  readonly chunks: number;
  /**
   * A CRC-32 over the CRC-32s of all chunks, in order, each as 4 big-endian bytes; 0 without
   * chunks.
   */
  readonly crc: number;
}

/**
 * A snapshot that comes from another node. Its chunks are kept if the stream breaks or the node
 * restarts.
 */
export interface SnapshotDownload {
  /** How many chunks this node has already. This is also the number of the next chunk. */
  readonly held: number;
  add(chunk: Uint8Array): Promise<void>;
  /**
   * Checks the complete snapshot and makes it durable. If it does not match `sum`, drops all chunks
   * and throws OrchError `data-damaged`.
   */
  finish(meta: SnapshotMeta, sum: SnapshotSum): Promise<void>;
  /** The stream has ended. Chunks of an incomplete snapshot stay for the next try. */
  close(): Promise<void>;
}

/**
 * `node/storage/disk.ts` implements this with a write-ahead log. The simulator's disk loses writes
 * that were not synced.
 */
export interface Disk {
  /**
   * Resolves when the write is synced. After a failure the process must end, and must never retry.
   * With the cluster's `featureLevel`, the disk is first marked so that an orch that is too old for
   * this level refuses it, and takes the format of that level. An empty write does only that.
   */
  write(write: DiskWrite, featureLevel?: number): Promise<void>;
  /**
   * Makes a snapshot durable beside the log. It takes effect when the compaction of a later write
   * names it. The process can do other work between two chunks. Rejects as `write` does.
   */
  saveSnapshot(meta: SnapshotMeta, chunks: Iterable<Uint8Array>): Promise<void>;
  /** Finds a saved snapshot. Null: there is none, or it was deleted. */
  findSnapshot(id: SnapshotId): Promise<{ meta: SnapshotMeta; sum: SnapshotSum } | null>;
  /**
   * The snapshot's chunks from number `from` on; 0 is the first. Throws OrchError `not-found` or
   * `data-damaged`.
   */
  readSnapshot(id: SnapshotId, from: number): AsyncIterable<Uint8Array>;
  /**
   * Begins to receive a snapshot, or continues an earlier download with the same `id` and `sum`.
   * Drops all other unfinished downloads.
   */
  receiveSnapshot(id: SnapshotId, sum: SnapshotSum): Promise<SnapshotDownload>;
  /** Resolves when all writes are durable and the data folder is unlocked. */
  close(): Promise<void>;
}
