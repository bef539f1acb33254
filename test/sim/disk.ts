import type { SnapshotId, SnapshotMeta } from "../../consensus/snapshot.ts";
import { assert, present } from "../../lib/assert.ts";
import type { Prng } from "../../lib/prng.ts";
import {
  type DiskImage,
  type DiskWrite,
  EMPTY_DISK,
  afterWrite,
} from "../../node/core/ports/disk.ts";
import { ClusterState } from "../../state/cluster.ts";
import { SnapshotDecoder } from "../../state/snapshot/snapshot.ts";

export interface SimSnapshot {
  readonly meta: SnapshotMeta;
  readonly chunks: readonly Uint8Array[];
}

/**
 * A simulated disk. In a crash it keeps all synced writes and may lose the others. Writes are
 * atomic and become durable in order. A snapshot is stored separately, and is used only after a
 * write has referred to it.
 */
export class SimDisk {
  #durable: DiskImage = EMPTY_DISK;
  /** Writes that were submitted and are not synced yet. */
  #pending: DiskWrite[] = [];
  readonly #snapshots: Map<string, SimSnapshot> = new Map();
  /** The snapshot that is being fetched, and how many pieces of it have arrived. */
  #part: { readonly key: string; held: number } | null = null;

  get durable(): DiskImage {
    return this.#durable;
  }

  submit(write: DiskWrite): void {
    this.#pending.push(write);
  }

  /** Makes the oldest pending write durable. */
  sync(): void {
    const write = this.#pending.shift();
    if (write !== undefined) this.#commit(write);
  }

  #commit(write: DiskWrite): void {
    const { compaction } = write;
    if (compaction !== null)
      assert(this.find(compaction.meta) !== null, "a snapshot is durable before it counts");
    this.#durable = afterWrite(this.#durable, write);
    checkWhole(this.#durable);
    if (compaction === null) return;
    for (const [key, { meta }] of this.#snapshots) {
      if (meta.index < compaction.meta.index) this.#snapshots.delete(key);
    }
  }

  /** Makes a whole snapshot durable. */
  keep(snapshot: SimSnapshot): void {
    this.#snapshots.set(keyOf(snapshot.meta), snapshot);
    this.#part = null;
  }

  find(id: SnapshotId): SimSnapshot | null {
    return this.#snapshots.get(keyOf(id)) ?? null;
  }

  /** How many pieces of an incomplete snapshot are on this disk. */
  held(id: SnapshotId): number {
    return this.#part?.key === keyOf(id) ? this.#part.held : 0;
  }

  hold(id: SnapshotId, pieces: number): void {
    this.#part = { key: keyOf(id), held: pieces };
  }

  /** Simulates a power loss. A random prefix of the unsynced writes survives. */
  crash(prng: Prng): void {
    const kept = this.#pending.length === 0 ? 0 : prng.below(this.#pending.length + 1);
    for (const write of this.#pending.slice(0, kept)) this.#commit(write);
    this.#pending = [];
    if (this.#part !== null) this.#part.held = prng.below(this.#part.held + 1);
  }

  /** Copies the synced content of this disk, as a backup of the data folder does. */
  copy(): SimDisk {
    const copy = new SimDisk();
    copy.#take(this);
    return copy;
  }

  /** Replaces the content of this disk by that of a copy. Returns the content that is lost. */
  goBack(copy: SimDisk): SimDisk {
    const lost = this.copy();
    this.#pending = [];
    this.#part = null;
    this.#snapshots.clear();
    this.#take(copy);
    return lost;
  }

  #take(other: SimDisk): void {
    this.#durable = other.#durable;
    for (const [key, snapshot] of other.#snapshots) this.#snapshots.set(key, snapshot);
  }

  /** The state with which a node starts from this disk. */
  readState(): ClusterState {
    const { snapshot } = this.#durable;
    if (snapshot === null) return new ClusterState();
    return restored(present(this.find(snapshot), "the snapshot that counts is there"));
  }
}

export function restored({ chunks }: SimSnapshot): ClusterState {
  const reader = new SnapshotDecoder();
  for (const chunk of chunks) reader.add(chunk);
  return reader.finish();
}

function keyOf({ index, term }: SnapshotId): string {
  return `${index}/${term}`;
}

/** Throws if a real node would refuse to start from this disk. */
function checkWhole({ snapshot, base, entries, hardState }: DiskImage): void {
  const last = base.index + entries.length;
  entries.forEach((entry, i) =>
    assert(entry.index === base.index + 1 + i, "the log on the disk has no gaps"),
  );
  assert(base.index <= (snapshot?.index ?? 0), "what is gone from the log is in the snapshot");
  assert(last >= (snapshot?.index ?? 0), "the log reaches the snapshot");
  assert(hardState.commit <= last, "what was committed is in the log");
}
