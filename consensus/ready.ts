import type { Entry, HardState, Message, RaftId } from "./message.ts";
import type { LogCompaction, SnapshotId } from "./snapshot.ts";

/** The work that the caller must do after a call of `Raft.ready`. raft.ts describes the order. */
export interface Ready {
  /** The hard state to write to the disk together with `entries`. Null if it is unchanged. */
  readonly hardState: HardState | null;
  /**
   * The part of the log to delete from the disk, which can be the whole log. Delete it before you
   * write `entries`.
   */
  readonly compaction: LogCompaction | null;
  /**
   * The entries to write to the disk. They replace all stored entries from `entries[0].index` on.
   */
  readonly entries: readonly Entry[];
  /** Pass this to `persisted` once this Ready and all earlier ones are durable. */
  readonly write: WriteMark;
  /** The messages to send at once, without waiting for the disk. */
  readonly messages: readonly Message[];
  /**
   * The messages to send once this Ready and all earlier ones are durable. Pass those that are
   * addressed to this node itself to `step` at that time.
   */
  readonly durableMessages: readonly Message[];
  /**
   * A snapshot that this node needs. Fetch it from the node `from`, and then call `restore`. The
   * leader repeats its offer until the snapshot has arrived.
   */
  readonly snapshotOffer: { readonly from: RaftId; readonly id: SnapshotId } | null;
  /**
   * The committed entries to apply, in order. No later Ready has committed entries until `applied`
   * was called for all of these.
   */
  readonly committed: readonly Entry[];
  /** Confirmed reads. Answer each of them once all entries up to its `index` are applied. */
  readonly reads: readonly { readonly id: number; readonly index: number }[];
}

/** Describes the log at the moment when a Ready was made. */
export interface WriteMark {
  readonly lastIndex: number;
  readonly generation: number;
}
