import type { Entry, HardState } from "../../consensus/message.ts";
import { type LogBase, WHOLE_LOG } from "../../consensus/snapshot.ts";
import { withChange } from "../../runtime/worker/checkpoint.ts";
import { EMPTY_DISK } from "../core/ports/disk.ts";
import type { DiskImage, DiskWrite } from "../core/ports/disk.ts";
import { Damage, isSameMeta } from "./records.ts";
import type { SegmentStart, Compaction, DiskRecord, Marker } from "./records.ts";

/** The state of the stored log, which decides whether the next write is possible. */
export interface LogState {
  readonly base: LogBase;
  readonly hardState: HardState;
  readonly marker: Marker | null;
  /**
   * The terms of the entries after the base. The term of entry `index` is at
   * `index - base.index - 1`.
   */
  readonly terms: number[];
  /** Which segments hold the entries, in ascending order. */
  readonly runs: readonly Run[];
}

/**
 * A range of entries that are all in one segment. It begins at `first` and ends where the next run
 * begins.
 */
interface Run {
  readonly segment: number;
  readonly first: number;
}

/** The parts of a record or a write that change the state. */
interface Change {
  readonly compaction: Compaction | null;
  readonly marker: Marker | null;
  readonly hardState: HardState | null;
  readonly entries: readonly Entry[];
}

/** Stands for the term of an entry whose segment was removed. */
const UNKNOWN = -1;

/** The first record of a new log. */
export const FIRST_RECORD: DiskRecord = {
  begin: { base: WHOLE_LOG, last: 0 },
  identity: null,
  hardState: EMPTY_DISK.hardState,
  compaction: null,
  marker: null,
  worker: null,
  starts: null,
  tally: null,
  entries: [],
};

/**
 * The parts of the image that are not in LogState. The first record of each segment repeats them.
 */
export type CarriedParts = Pick<DiskImage, "identity" | "worker" | "starts" | "tally">;

/** The carried parts after a record or a write. */
export function carriedAfter(
  kept: CarriedParts,
  {
    identity,
    worker,
    starts,
    tally,
  }: { readonly [Part in keyof CarriedParts]: CarriedParts[Part] | null },
): CarriedParts {
  return {
    identity: identity ?? kept.identity,
    worker: worker ?? kept.worker,
    starts: starts ?? kept.starts,
    tally: tally ?? kept.tally,
  };
}

/**
 * Makes the record of a write. `saved` is the marker of the snapshot that the write's compaction
 * names; null without a compaction.
 */
export function recordOf(write: DiskWrite, saved: Marker | null): DiskRecord {
  return { ...write, begin: null, marker: saved };
}

/**
 * Turns a record into the first record of a segment. It repeats the whole state, so that older
 * segments can be removed once their entries have left the log. `begin` describes the log before
 * this record, and all other parts describe the state after it.
 */
export function beginningOf(
  record: DiskRecord,
  begin: SegmentStart,
  { hardState, marker }: LogState,
  { identity, worker, starts, tally }: CarriedParts,
): DiskRecord {
  return { ...record, begin, identity, hardState, marker, worker, starts, tally };
}

/**
 * The state after a change. The call may modify `state.terms`, so `state` must not be used
 * afterwards. Returns a string if the result would not be a valid log. This is damage if the change
 * was read from the disk, and a bug if it is a new write. The segment of the new entries is set
 * later, by `placed`. Costs O(entries of the change), and with a compaction O(entries that are
 * kept).
 */
export function stateAfter(state: LogState, change: Change): LogState | string {
  const kept = afterCompaction(state, change);
  if (typeof kept === "string") return kept;
  const { base, terms } = kept;
  const wrong = append(base, terms, change.entries);
  if (wrong !== null) return wrong;
  const next: LogState = {
    base,
    hardState: change.hardState ?? state.hardState,
    marker: change.marker ?? state.marker,
    terms,
    runs: state.runs,
  };
  return brokenState(next) ?? next;
}

/** Records in the state that this segment contains the entries of the last change. */
export function placed(
  state: LogState,
  { compaction, entries }: Change,
  segment: number,
): LogState {
  const first = entries[0]?.index;
  const runs = compaction?.dropLog === true ? [] : [...state.runs];
  if (first !== undefined) {
    while ((runs.at(-1)?.first ?? 0) >= first) runs.pop();
    if (runs.at(-1)?.segment !== segment) runs.push({ segment, first });
  }
  while (runs.length > 0 && (runs[1]?.first ?? lastOf(state) + 1) <= state.base.index + 1)
    runs.shift();
  return { ...state, runs };
}

/** The oldest segment with an entry that the log still has; null if there is none. */
export function oldestOf(state: LogState): number | null {
  return state.runs[0]?.segment ?? null;
}

/**
 * Builds an image from the records of a log, which must be added in order. The first of them must
 * be the first record of a segment.
 */
export class Replay {
  #state: LogState | null = null;
  #entries: (Entry | null)[] = [];
  #kept: CarriedParts = EMPTY_DISK;

  /** Adds the next record. Throws Damage if it cannot follow the earlier ones. */
  add(record: DiskRecord, segment: number): void {
    const { begin, entries, compaction, marker } = record;
    const state = this.#state ?? this.#started(record);
    if (begin !== null && (begin.base.index !== state.base.index || begin.last !== lastOf(state)))
      throw new Damage(`segment ${segment} does not continue the one before it`);
    if (compaction !== null && marker === null) throw new Damage("a compaction names no snapshot");
    const base = state.base.index;
    const next = stateAfter(state, record);
    if (typeof next === "string") throw new Damage(next);
    this.#state = placed(next, record, segment);
    if (compaction !== null)
      this.#entries = compaction.dropLog ? [] : this.#entries.slice(next.base.index - base);
    const first = entries[0]?.index;
    if (first !== undefined) this.#entries.length = first - next.base.index - 1;
    for (const entry of entries) this.#entries.push(entry);
    this.#kept = carriedAfter(this.#kept, record);
    for (const change of record.workerChanges ?? []) {
      const { worker } = this.#kept;
      if (worker === null) throw new Damage("a change of the checkpoint has none before it");
      this.#kept = { ...this.#kept, worker: withChange(worker, change) };
    }
  }

  /** Returns the result of all records. Throws Damage if there were none or an entry is missing. */
  end(): { image: DiskImage; state: LogState } {
    const state = this.#state;
    if (state === null) throw new Damage("it is empty");
    const { base, hardState, marker } = state;
    const entries = this.#entries.map((entry, at) => {
      if (entry === null) throw new Damage(`entry ${base.index + 1 + at} is missing`);
      return entry;
    });
    const snapshot = marker?.meta ?? null;
    return { image: { ...this.#kept, hardState, snapshot, base, entries }, state };
  }

  /**
   * The state before the oldest record that still exists. The entries that the log had at that
   * point are missing. This is damage only if no later record removes or replaces them.
   */
  #started({ begin, hardState, marker }: DiskRecord): LogState {
    if (begin === null || hardState === null)
      throw new Damage("its oldest segment does not say what was before it");
    const { base, last } = begin;
    const count = last - base.index;
    if (count < 0) throw new Damage("its oldest segment begins with an impossible state");
    this.#entries = Array.from({ length: count }, () => null);
    return {
      base,
      hardState,
      marker,
      terms: Array.from({ length: count }, () => UNKNOWN),
      runs: [],
    };
  }
}

interface Rest {
  readonly base: LogBase;
  readonly terms: number[];
}

/**
 * Returns what is left of the log after a compaction, or the reason why the compaction is not
 * possible.
 */
function afterCompaction(state: LogState, { compaction, marker }: Change): Rest | string {
  const { base, terms } = state;
  if (compaction === null) return { base, terms };
  if (marker === null) return "a compaction needs a saved snapshot";
  const { meta } = marker;
  const name = `the snapshot of entry ${meta.index}`;
  if (meta.index < (state.marker?.meta.index ?? 0))
    return `${name} is older than the one before it`;
  if (compaction.base.index < base.index) return `the log already begins after entry ${base.index}`;
  if (compaction.dropLog) {
    if (compaction.base.index !== meta.index || compaction.base.term !== meta.term)
      return "a dropped log must continue after its snapshot";
    return { base: compaction.base, terms: [] };
  }
  const gone = compaction.base.index - base.index;
  if (gone > terms.length) return `the log ends before its new base ${compaction.base.index}`;
  if (!hasTerm(state, compaction.base.index, compaction.base.term))
    return `entry ${compaction.base.index} has another term`;
  return { base: compaction.base, terms: terms.slice(gone) };
}

/**
 * Adds the terms of new entries. They replace all terms from the index of the first new entry on.
 * Returns the reason if that is not possible, and null otherwise.
 */
function append(base: LogBase, terms: number[], entries: readonly Entry[]): string | null {
  const [head] = entries;
  if (head === undefined) return null;
  const last = base.index + terms.length;
  if (head.index <= base.index || head.index > last + 1)
    return `the write starts at entry ${head.index}, but the log goes from ${base.index + 1} to ${last}`;
  terms.length = head.index - base.index - 1;
  let term = terms.at(-1) ?? base.term;
  for (const entry of entries) {
    const before = base.index + terms.length;
    if (entry.index !== before + 1) return `entry ${entry.index} follows entry ${before}`;
    if (entry.term < term) return `entry ${entry.index} has a lower term than the one before it`;
    ({ term } = entry);
    terms.push(term);
  }
  return null;
}

/** Checks what must be true for every log. Returns the first problem, or null if there is none. */
function brokenState(state: LogState): string | null {
  const { base, hardState, marker, terms } = state;
  const last = lastOf(state);
  const lastTerm = terms.at(-1) ?? base.term;
  if (hardState.commit > last)
    return `entry ${hardState.commit} was committed, but the log ends at entry ${last}`;
  if (hardState.term < lastTerm)
    return `the hard state's term ${hardState.term} is lower than that of entry ${last}, ${lastTerm}`;
  if (marker === null) {
    if (base.index === 0 && base.term === 0) return null;
    return `the log begins after entry ${base.index}, but there is no snapshot`;
  }
  const { index, term } = marker.meta;
  const name = `the snapshot of entry ${index}`;
  if (base.index > index) return `${name} ends before the log begins, after entry ${base.index}`;
  if (hardState.commit < index)
    return `${name} holds more than was committed, entry ${hardState.commit}`;
  if (!hasTerm(state, index, term))
    return `${name} has term ${term}, but the log has that entry with a different term`;
  return null;
}

/** Whether the entry at an index, or the base, has this term. Also true if the term is unknown. */
function hasTerm({ base, terms }: LogState, index: number, term: number): boolean {
  const found = index === base.index ? base.term : terms[index - base.index - 1];
  return found === term || found === UNKNOWN;
}

/** The index of the last entry. */
export function lastOf({ base, terms }: LogState): number {
  return base.index + terms.length;
}

/**
 * Returns why a write's compaction is not possible with this saved snapshot. Null if it is
 * possible, or if the write has no compaction.
 */
export function compactionProblem(
  state: LogState,
  write: DiskWrite,
  saved: Marker | null,
): string | null {
  if (write.compaction === null) return null;
  const { meta, dropLog } = write.compaction;
  if (saved === null || !isSameMeta(saved.meta, meta))
    return `the snapshot of entry ${meta.index} was not saved`;
  if (dropLog && meta.index < state.hardState.commit)
    return `the snapshot of entry ${meta.index} would drop committed entries`;
  return null;
}
