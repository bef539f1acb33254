import { LATENCY_BOUNDS_MS } from "../../../contract/requests.ts";
import { DAY_MINUTES } from "../../../contract/usage.ts";
import { keysOf } from "../../../lib/collections.ts";

/* A node's part of the usage history, in memory. A minute is counted from 1970. No I/O. */

export const MINUTE_MS = 60_000;
export const HOUR_MINUTES = 60;
/** A day begins and ends within an hour. */
const KEPT_HOURS = DAY_MINUTES / HOUR_MINUTES + 1;

const REQUEST_COLUMNS = 2 + LATENCY_BOUNDS_MS.length + 1;

/** The numbers in a row, and how many series an hour may have. A number takes 240 bytes an hour. */
export const KINDS = {
  /** CPU, memory, disk, and how many nodes are in the sum. */
  cluster: { columns: 4, most: 1 },
  /** CPU, memory, disk, and how many seconds old the measurements were. */
  node: { columns: 4, most: 1_000 },
  /** CPU, memory and tasks. */
  service: { columns: 3, most: 500 },
  /** For each second: requests, errors, and the requests in each bucket of latency. */
  route: { columns: REQUEST_COLUMNS, most: 200 },
  /** The same for all routes together. A minute without this row was not counted. */
  proxy: { columns: REQUEST_COLUMNS, most: 1 },
} as const;
export type Kind = keyof typeof KINDS;

export type Row = readonly number[];

/** `steps` times `step` minutes, beginning with the minute `from`. None after `last` counts. */
export interface Span {
  readonly from: number;
  readonly step: number;
  readonly steps: number;
  readonly last: number;
}

/**
 * The sum of a step's rows. `mask` has a bit for each minute that has one. So the parts of several
 * nodes can be added, and a task that moves within a step counts only once.
 */
export type Step = [index: number, mask: number, ...sums: number[]];

/** Some minutes of one series in one hour. */
export type Piece = readonly [
  kind: Kind,
  name: string,
  rows: readonly (readonly [minuteOfHour: number, ...row: number[]])[],
];

interface Hour {
  /** A minute without a row begins with NaN. */
  readonly series: Record<Kind, Map<string, Float32Array>>;
  /** The kinds of which a series was refused. */
  readonly full: Set<Kind>;
}

export function hourOf(minute: number): number {
  return Math.floor(minute / HOUR_MINUTES);
}

/** Those of `hours` that are too old at `hour`, or too many because the date was wrong. */
export function surplusHours(hours: readonly number[], hour: number): readonly number[] {
  return hours
    .toSorted((a, b) => Math.abs(a - hour) - Math.abs(b - hour))
    .filter((each, rank) => rank >= KEPT_HOURS || each <= hour - KEPT_HOURS);
}

export class UsageTable {
  readonly #hours = new Map<number, Hour>();

  get hours(): readonly number[] {
    return [...this.#hours.keys()];
  }

  /** Replaces the row of that minute. */
  put(kind: Kind, name: string, minute: number, row: Row): void {
    const { columns, most } = KINDS[kind];
    const { series, full } = this.#hour(hourOf(minute));
    let values = series[kind].get(name);
    if (values === undefined) {
      if (series[kind].size >= most) return void full.add(kind);
      values = new Float32Array(HOUR_MINUTES * columns).fill(NaN);
      series[kind].set(name, values);
    }
    values.set(row, (minute % HOUR_MINUTES) * columns);
  }

  /** Removes the rows of that minute. */
  clear(kind: Kind, minute: number): void {
    for (const values of this.#hours.get(hourOf(minute))?.series[kind].values() ?? [])
      values[(minute % HOUR_MINUTES) * KINDS[kind].columns] = NaN;
  }

  /** Forgets the hours that are too old at this minute. */
  prune(minute: number): void {
    for (const hour of surplusHours(this.hours, hourOf(minute))) this.#hours.delete(hour);
  }

  names(kind: Kind, span: Span): readonly string[] {
    return [...new Set(this.#within(span).flatMap(({ series }) => [...series[kind].keys()]))];
  }

  /** Whether a series of this kind may be missing. */
  isFull(kind: Kind, span: Span): boolean {
    return this.#within(span).some(({ full }) => full.has(kind));
  }

  /** Leaves out the steps without a row. */
  steps(kind: Kind, name: string, { from, step, steps, last }: Span): Step[] {
    const found: Step[] = [];
    for (let index = 0; index < steps; index++) {
      const sums = Array.from({ length: KINDS[kind].columns }, () => 0);
      let mask = 0;
      for (let bit = 0; bit < step; bit++) {
        const minute = from + index * step + bit;
        const row = minute > last ? null : this.#row(kind, name, minute);
        if (row === null) continue;
        mask |= 1 << bit;
        row.forEach((value, at) => (sums[at] = (sums[at] ?? 0) + value));
      }
      if (mask !== 0) found.push([index, mask, ...sums.map(rounded)]);
    }
    return found;
  }

  /** The rows of `hour` from the minute `first` to the minute `last`. */
  *pieces(hour: number, first: number, last: number): Generator<Piece> {
    const start = hour * HOUR_MINUTES;
    const end = Math.min(last, start + HOUR_MINUTES - 1);
    for (const kind of keysOf(KINDS))
      for (const name of this.#hours.get(hour)?.series[kind].keys() ?? []) {
        const rows: Piece[2][number][] = [];
        for (let minute = Math.max(first, start); minute <= end; minute++) {
          const row = this.#row(kind, name, minute);
          if (row !== null) rows.push([minute - start, ...Array.from(row, rounded)]);
        }
        if (rows.length > 0) yield [kind, name, rows];
      }
  }

  #row(kind: Kind, name: string, minute: number): Float32Array | null {
    const values = this.#hours.get(hourOf(minute))?.series[kind].get(name);
    const at = (minute % HOUR_MINUTES) * KINDS[kind].columns;
    if (values === undefined || Number.isNaN(values[at])) return null;
    return values.subarray(at, at + KINDS[kind].columns);
  }

  #within({ from, last }: Span): readonly Hour[] {
    return [...this.#hours].flatMap(([hour, held]) =>
      hour >= hourOf(from) && hour <= hourOf(last) ? [held] : [],
    );
  }

  #hour(hour: number): Hour {
    const held = this.#hours.get(hour) ?? {
      series: {
        cluster: new Map(),
        node: new Map(),
        service: new Map(),
        route: new Map(),
        proxy: new Map(),
      },
      full: new Set(),
    };
    this.#hours.set(hour, held);
    return held;
  }
}

/** Further digits would only lengthen files and answers. */
export function rounded(value: number): number {
  return value >= 1_000 ? Math.round(value) : Number(value.toPrecision(4));
}
