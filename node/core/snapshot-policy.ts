import type { Progress } from "../../consensus/progress.ts";
import type { Raft } from "../../consensus/raft.ts";
import {
  KEEP_BYTES,
  type LOG_BOUNDS,
  SNAPSHOT_BYTES,
  SNAPSHOT_LATEST,
  SNAPSHOT_PATIENCE,
  SNAPSHOT_RATIO,
} from "./timing.ts";

export type Follower = Pick<Progress, "state" | "match" | "next" | "isActive">;

interface Log extends Pick<Raft, "appliedIndex" | "startOfLast" | "followers"> {
  readonly snapshot: { readonly index: number } | null;
  progressOf(id: number): Follower | undefined;
}

/**
 * Decides when a node takes a snapshot, and which entries it keeps afterwards. The log stays
 * limited, and a follower that is faster than the growth of the log catches up.
 */
export class SnapshotPolicy {
  readonly #bounds: typeof LOG_BOUNDS;
  /** How many bytes of entries were applied since the last snapshot began. */
  #bytesSince = 0;
  /** The size of the last snapshot. It counts as huge if this process did not make the snapshot. */
  #savedBytes = 0;
  /** How many times `snapshotEntries` the log may grow for the sake of a follower. */
  #patience = SNAPSHOT_PATIENCE;

  constructor(bounds: typeof LOG_BOUNDS) {
    this.#bounds = bounds;
  }

  applied(bytes: number): void {
    this.#bytesSince += bytes;
  }

  /** Call this when the state comes from a snapshot that this process did not make. */
  restored(): void {
    this.#savedBytes = Number.MAX_SAFE_INTEGER;
  }

  /** `purgedIndex`: the entries up to this index must go. */
  isDue(log: Log, purgedIndex: number = 0): boolean {
    if (purgedIndex > (log.snapshot?.index ?? 0)) return true;
    const since = log.appliedIndex - (log.snapshot?.index ?? 0);
    const { snapshotEntries } = this.#bounds;
    // A large state is not worth writing again after small changes.
    const isWorthIt = this.#bytesSince >= SNAPSHOT_RATIO * this.#savedBytes;
    const isDue =
      (since >= snapshotEntries && isWorthIt) ||
      since >= snapshotEntries * SNAPSHOT_LATEST ||
      this.#bytesSince >= SNAPSHOT_BYTES;
    if (!isDue || since === 0) return false;
    const isLong =
      since >= snapshotEntries * this.#patience ||
      this.#bytesSince >= SNAPSHOT_BYTES * SNAPSHOT_PATIENCE;
    return isLong || !activeFollowers(log).some(isFetching);
  }

  /** Call this when a snapshot begins. Returns its chunks, which it measures on their way. */
  begin(log: Log, chunks: Iterable<Uint8Array>): Iterable<Uint8Array> {
    if (activeFollowers(log).some(isFetching)) this.#patience *= 2;
    this.#bytesSince = 0;
    this.#savedBytes = 0;
    return this.#counted(chunks);
  }

  /**
   * Returns the index after which the log is kept, once the snapshot at `index` is durable. A
   * follower that has just fetched a snapshot lacks all that was written meanwhile. Without these
   * entries it would have to fetch again, for as long as the writes go on.
   */
  keepAfter(log: Log, index: number): number {
    const { keepEntries, snapshotEntries } = this.#bounds;
    const usual = log.startOfLast(index, keepEntries, KEEP_BYTES);
    const maxBytes = SNAPSHOT_BYTES * SNAPSHOT_PATIENCE;
    const oldest = log.startOfLast(index, snapshotEntries * this.#patience, maxBytes);
    const followers = activeFollowers(log);
    const needed = followers
      .filter((follower) => isFetching(follower) || endOf(follower) >= oldest)
      .map(endOf);
    const kept = Math.min(usual, ...needed);
    if (kept === usual && !followers.some(isFetching)) this.#patience = SNAPSHOT_PATIENCE;
    return kept;
  }

  *#counted(chunks: Iterable<Uint8Array>): Generator<Uint8Array> {
    for (const chunk of chunks) {
      this.#savedBytes += chunk.length;
      yield chunk;
    }
  }
}

function activeFollowers(log: Log): Follower[] {
  return log
    .followers()
    .flatMap((id) => log.progressOf(id) ?? [])
    .filter(({ isActive }) => isActive);
}

function isFetching({ state }: Follower): boolean {
  return state === "snapshot";
}

/** The index after which a follower needs entries. Those that are on their way may be lost. */
function endOf({ state, match, next }: Follower): number {
  return state === "replicate" ? match : next - 1;
}
