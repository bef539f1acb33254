import { assert, present } from "../lib/assert.ts";
import type { Entry } from "./message.ts";
import type { LogBase } from "./snapshot.ts";

/**
 * The log in memory. It also knows which entries are committed, applied and stable. An entry is
 * stable when it is durable on this node's disk. Always `base <= applied <= committed <= last` and
 * `stable <= last`.
 */
export class RaftLog {
  #base: LogBase;
  /** The entry with index `base.index + 1` comes first. */
  #entries: Entry[] = [];
  #committed: number;
  #applied: number;
  /** The last entry that `committedEntries` has handed out. */
  #applying: number;
  /** The last entry that `takeUnstable` has handed out. */
  #taken: number;
  #stable: number;
  /**
   * The number of truncations. A write that began before a truncation may complete after it. Such a
   * write must not mark entries as stable, because the log may now have other entries at the same
   * indices (the append ABA race in etcd).
   */
  #generation = 0;

  /**
   * `applied` is the index of the snapshot from which the caller has restored its state, or 0 if
   * there is none.
   */
  constructor(base: LogBase, entries: readonly Entry[], committed: number, applied: number) {
    entries.forEach((entry, i) => assert(entry.index === base.index + i + 1, "a log has no gaps"));
    this.#base = base;
    this.#entries = [...entries];
    this.#taken = this.lastIndex;
    this.#stable = this.lastIndex;
    this.#committed = Math.max(committed, applied);
    this.#applied = applied;
    this.#applying = applied;
    assert(base.index <= applied, "a snapshot includes all removed entries");
    assert(this.#committed <= this.lastIndex, "committed entries are in the log");
  }

  get base(): LogBase {
    return this.#base;
  }
  get lastIndex(): number {
    return this.#base.index + this.#entries.length;
  }
  get lastTerm(): number {
    return this.#entries.at(-1)?.term ?? this.#base.term;
  }
  get committed(): number {
    return this.#committed;
  }
  get applied(): number {
    return this.#applied;
  }
  get stable(): number {
    return this.#stable;
  }
  get generation(): number {
    return this.#generation;
  }

  #at(index: number): Entry | undefined {
    return this.#entries[index - this.#base.index - 1];
  }

  /** The term of the base or of an entry in the log. Undefined for all other indices. */
  termAt(index: number): number | undefined {
    if (index === this.#base.index) return this.#base.term;
    return this.#at(index)?.term;
  }

  /**
   * Whether a candidate whose log ends in this entry may get a vote from this node (Raft §5.4.1).
   */
  isUpToDate(lastIndex: number, lastTerm: number): boolean {
    return lastTerm > this.lastTerm || (lastTerm === this.lastTerm && lastIndex >= this.lastIndex);
  }

  /**
   * The entries from `from` on, with a total size of at most `maxBytes`. The first entry is
   * returned even if it is larger.
   */
  slice(from: number, maxBytes: number): Entry[] {
    assert(from > this.#base.index, "a removed entry cannot be read");
    return this.#range(from, this.lastIndex, this.#entries.length, maxBytes);
  }

  #range(from: number, to: number, maxCount: number, maxBytes: number): Entry[] {
    const result: Entry[] = [];
    let bytes = 0;
    for (let index = from; index <= to && result.length < maxCount; index++) {
      const entry = present(this.#at(index), "the log has every entry of the range");
      bytes += entrySize(entry);
      if (result.length > 0 && bytes > maxBytes) break;
      result.push(entry);
    }
    return result;
  }

  /**
   * The total size of the entries of `term` whose index is greater than `after` and at most `to`.
   */
  bytesBetween(after: number, to: number, term: number): number {
    let bytes = 0;
    for (let index = after + 1; index <= to; index++) {
      const entry = this.#at(index);
      if (entry?.term === term) bytes += entrySize(entry);
    }
    return bytes;
  }

  append(entries: readonly Entry[]): void {
    for (const entry of entries) {
      assert(entry.index === this.lastIndex + 1, "a leader only appends");
      assert(entry.term >= this.lastTerm, "terms in a log never fall");
      this.#entries.push(entry);
    }
  }

  /**
   * Adds the entries that a leader has sent. Returns the last index up to which this log now agrees
   * with the leader's, or undefined if the entry at `prevIndex` differs. Only a conflicting entry
   * truncates the log, because a late or repeated message must not shorten it.
   */
  maybeAppend(prevIndex: number, prevTerm: number, entries: readonly Entry[]): number | undefined {
    if (this.termAt(prevIndex) !== prevTerm) return undefined;
    const conflict = entries.findIndex((entry) => this.termAt(entry.index) !== entry.term);
    const fresh = conflict === -1 ? [] : entries.slice(conflict);
    const [first] = fresh;
    if (first !== undefined) {
      this.#truncateFrom(first.index);
      this.append(fresh);
    }
    return prevIndex + entries.length;
  }

  #truncateFrom(index: number): void {
    assert(index > this.#committed, "a committed entry is never removed");
    if (index > this.lastIndex) return;
    this.#entries.length = index - this.#base.index - 1;
    this.#taken = Math.min(this.#taken, index - 1);
    this.#stable = Math.min(this.#stable, index - 1);
    this.#generation += 1;
  }

  commitTo(index: number): void {
    if (index <= this.#committed) return;
    assert(index <= this.lastIndex, "only an entry in the log is committed");
    this.#committed = index;
  }

  /**
   * Returns the entries that were added since the last call. The caller must write them to the
   * disk.
   */
  takeUnstable(): Entry[] {
    const entries = this.#entries.slice(this.#taken - this.#base.index);
    this.#taken = this.lastIndex;
    return entries;
  }

  /**
   * Records that a write of entries up to `index` is durable. `generation` is the generation of the
   * log when the write began. If the log was truncated since then, the call does nothing.
   */
  stableTo(index: number, generation: number): void {
    if (generation !== this.#generation) return;
    assert(index <= this.#taken, "only an entry that was written becomes durable");
    this.#stable = Math.max(this.#stable, index);
  }

  /**
   * Returns the next committed entries to apply, at most `maxCount` and about `maxBytes`. Returns
   * nothing until `appliedTo` was called for all entries of the last call.
   */
  committedEntries(maxCount: number, maxBytes: number): Entry[] {
    if (this.#applying > this.#applied) return [];
    const entries = this.#range(this.#applied + 1, this.#committed, maxCount, maxBytes);
    this.#applying = this.#applied + entries.length;
    return entries;
  }

  appliedTo(index: number): void {
    assert(index >= this.#applied && index <= this.#committed, "only a committed entry is applied");
    this.#applied = index;
    this.#applying = Math.max(this.#applying, index);
  }

  /** Whether a membership change is committed but not yet applied. */
  hasUnappliedChange(): boolean {
    for (let index = this.#applied + 1; index <= this.#committed; index++) {
      if (this.#at(index)?.kind === "conf") return true;
    }
    return false;
  }

  /**
   * Finds the last entry up to `index` whose term is at most `term`. If another log has an entry of
   * `term` at `index`, the two logs can't agree after the returned entry. So the leader can skip
   * whole terms instead of sending a message for each entry. If all matching entries were
   * compacted, returns an index before the base, with term 0.
   */
  findConflict(index: number, term: number): { index: number; term: number } {
    for (let at = Math.min(index, this.lastIndex); at >= this.#base.index; at--) {
      const here = this.termAt(at) ?? 0;
      if (here <= term) return { index: at, term: here };
    }
    return { index: Math.max(0, Math.min(index, this.#base.index - 1)), term: 0 };
  }

  /** See `Raft.startOfLast`. */
  startOfLast(last: number, maxCount: number, maxBytes: number): number {
    let bytes = 0;
    let index = last;
    while (index > this.#base.index && last - index < maxCount) {
      bytes += entrySize(present(this.#at(index), "the log has every entry of the range"));
      if (bytes > maxBytes) break;
      index -= 1;
    }
    return index;
  }

  /** Removes the entries up to `index`, which a snapshot includes. Returns the new base. */
  compactTo(index: number): LogBase {
    if (index <= this.#base.index) return this.#base;
    assert(
      index <= this.#applied && index <= this.#stable,
      "only applied and durable entries are removed",
    );
    const term = present(this.termAt(index), "the new base is in the log");
    this.#entries = this.#entries.slice(index - this.#base.index);
    this.#base = { index, term };
    return this.#base;
  }

  /**
   * Replaces the log with an empty one that continues after a snapshot. This is necessary if the
   * log ends before the snapshot does, or contradicts it.
   */
  restart(base: LogBase): void {
    assert(base.index > this.#committed, "a snapshot never removes a committed entry");
    assert(
      this.#applying === this.#applied,
      "no entry is being applied while a snapshot is restored",
    );
    this.#entries = [];
    this.#base = base;
    this.#committed = base.index;
    this.#applied = base.index;
    this.#applying = base.index;
    this.#taken = base.index;
    // Nothing of the new log is on the disk yet, not even its base.
    this.#stable = 0;
    this.#generation += 1;
  }
}

/**
 * This overhead is added to the size of each entry, so that a limit in bytes also limits the number
 * of empty entries.
 */
export const ENTRY_OVERHEAD_BYTES = 24;

export function entrySize(entry: Entry): number {
  return entry.data.length + ENTRY_OVERHEAD_BYTES;
}
