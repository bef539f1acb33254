import { EMPTY_MEMBERSHIP, type Membership } from "./membership.ts";

/** Identifies a snapshot by the last entry that it includes. */
export interface SnapshotId {
  readonly index: number;
  readonly term: number;
}

/**
 * What Raft needs to know about a snapshot. `membership` is the membership after the snapshot's
 * last entry.
 */
export interface SnapshotMeta extends SnapshotId {
  readonly membership: Membership;
}

/** The snapshot of a node that has erased its state. No entry has its term. */
export function blankSnapshot(index: number): SnapshotMeta {
  return { index, term: 0, membership: EMPTY_MEMBERSHIP };
}

export function isBlank(snapshot: SnapshotId | null | undefined): boolean {
  return snapshot?.term === 0;
}

/**
 * The entry just before the first one in the log. This entry and all earlier ones were removed,
 * because a snapshot includes them.
 */
export interface LogBase {
  readonly index: number;
  readonly term: number;
}

/** The base of a log from which nothing was removed. Its first entry has index 1. */
export const WHOLE_LOG: LogBase = { index: 0, term: 0 };

/** Tells the disk which part of the log a snapshot replaces. */
export interface LogCompaction {
  /** The snapshot, which is already durable. */
  readonly meta: SnapshotMeta;
  /** The rest of the log begins after this entry. */
  readonly base: LogBase;
  /**
   * Whether to remove the whole log. This is necessary if the snapshot came from another node, and
   * this log ends before the snapshot does or contradicts it.
   */
  readonly dropLog: boolean;
}
