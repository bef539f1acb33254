import { LATENCY_BOUNDS_MS } from "../../../contract/requests.ts";
import type { Figure, SeriesView } from "../../../contract/usage.ts";
import { sum } from "../../../lib/collections.ts";
import { added } from "./meters.ts";
import { type Kind, rounded, type Row, type Step } from "./table.ts";

/* Joins the parts of the history that several nodes hold. No I/O. */

interface Cell {
  readonly mask: number;
  readonly sums: Row;
}

/** What one node holds. */
export interface Part {
  readonly series: readonly { readonly name: string; readonly steps: readonly Step[] }[];
  /** For routes: the minutes in which its proxy has counted. */
  readonly counted: readonly (readonly [index: number, mask: number])[];
}

const COLUMNS: Readonly<Record<"cluster" | "node" | "service", readonly Figure[]>> = {
  cluster: ["cpuMilli", "memoryMib", "diskMib", "nodes"],
  node: ["cpuMilli", "memoryMib", "diskMib"],
  service: ["cpuMilli", "memoryMib", "tasks"],
};

export class Merger {
  readonly #kind: Kind;
  readonly #steps: number;
  readonly #series = new Map<string, Map<number, Cell>>();
  readonly #counted = new Map<number, number>();

  /** The result has the series `wanted` even if no node knows it. */
  constructor(kind: Kind, steps: number, wanted: string | null) {
    this.#kind = kind;
    this.#steps = steps;
    if (wanted !== null) this.#series.set(wanted, new Map());
  }

  add({ series, counted }: Part): void {
    for (const [index, mask] of counted)
      this.#counted.set(index, mask | (this.#counted.get(index) ?? 0));
    for (const { name, steps } of series) {
      const cells = this.#series.get(name) ?? new Map<number, Cell>();
      this.#series.set(name, cells);
      for (const [index, mask, ...sums] of steps) {
        const known = cells.get(index);
        cells.set(index, known ? this.#joined(known, { mask, sums }) : { mask, sums });
      }
    }
  }

  get series(): readonly SeriesView[] {
    const names = [...this.#series.keys()].toSorted();
    return names.map((name) => {
      const means = Array.from({ length: this.#steps }, (_, index) => this.#mean(name, index));
      const of = (pick: (row: Row) => number | null): (number | null)[] =>
        means.map((row) => row && pick(row)).map((value) => value && rounded(value));
      const column = (at: number): (number | null)[] => of((row) => row[at] ?? 0);
      const kind = this.#kind;
      if (kind !== "route" && kind !== "proxy") {
        const figures = COLUMNS[kind].map((figure, at) => [figure, column(at)]);
        return { name, figures: Object.fromEntries(figures) };
      }
      const p50Ms = of((row) => quantileMs(row.slice(2), 0.5));
      const p95Ms = of((row) => quantileMs(row.slice(2), 0.95));
      return { name, figures: { requestsPerS: column(0), errorsPerS: column(1), p50Ms, p95Ms } };
    });
  }

  /** Several nodes have seen the same machines, but each has its own tasks and requests. */
  #joined(a: Cell, b: Cell): Cell {
    if (this.#kind === "cluster") return lastOf(b) > lastOf(a) ? b : a;
    if (this.#kind !== "node") return { mask: a.mask | b.mask, sums: added(a.sums, b.sums) };
    return (minutesIn(b.mask) - minutesIn(a.mask) || lastOf(a) - lastOf(b)) > 0 ? b : a;
  }

  #mean(name: string, index: number): Row | null {
    const { mask = 0, sums = [] } = this.#series.get(name)?.get(index) ?? {};
    const minutes = minutesIn(mask | (this.#counted.get(index) ?? 0));
    return minutes === 0 ? null : sums.map((value) => value / minutes);
  }
}

/** For the cluster, how many nodes were seen. For a node, how old the measurements were. */
function lastOf({ sums }: Cell): number {
  return sums.at(-1) ?? 0;
}

function minutesIn(mask: number): number {
  return mask.toString(2).replaceAll("0", "").length;
}

/** Assumes that the requests of a bucket are spread evenly. The last bucket has no upper end. */
function quantileMs(buckets: Row, share: number): number | null {
  let left = share * sum(buckets);
  for (const [at, requests] of buckets.entries()) {
    const lowMs = LATENCY_BOUNDS_MS[at - 1] ?? 0;
    if (requests > 0 && left <= requests)
      return lowMs + (((LATENCY_BOUNDS_MS[at] ?? lowMs) - lowMs) * left) / requests;
    left -= requests;
  }
  return null;
}
