import { join } from "node:path";
import { z } from "zod";
import {
  RECENT_MS,
  recentErrors,
  type Step,
  stepOf,
} from "../../../../conditions/server-errors.ts";
import type { RecentErrors, RouteCounts } from "../../../../contract/requests.ts";
import { readJsonFile, replaceFileNow } from "../../../../io/files.ts";
import { sum } from "../../../../lib/collections.ts";
import { ABANDONED, type Table, TIMED_OUT } from "../haproxy/counters.ts";

const FILE = "counts.json";
const WRAP = 2 ** 32;

const tableSchema = z.array(z.tuple([z.string(), z.array(z.number())]));
const savedSchema = z.object({
  pid: z.int(),
  seen: tableSchema,
  totals: tableSchema,
  skipped: z.int().nullable().default(null),
});

/**
 * Adds up the tables of one HAProxy process after another. A file beside the proxy has the sum
 * of the earlier ones, so the node's next process goes on with the same totals.
 */
export class RouteCounter {
  /** When the counts were last taken, by the steady clock. */
  takenAtMs = 0;
  readonly #path: string;
  #pid: number | null = null;
  #seen: Map<string, readonly number[]> = new Map();
  #totals: Map<string, readonly number[]> = new Map();
  /** The lines that the process has left out. Null if an older orch has not saved their number. */
  #skipped: number | null = null;
  readonly #steps: Map<string, Step[]> = new Map();

  constructor(folder: string) {
    this.#path = join(folder, FILE);
  }

  get counts(): readonly RouteCounts[] {
    return Array.from(this.#totals, ([route, [errors = 0, ...buckets]]) => ({
      route,
      requests: sum(buckets),
      errors,
      buckets,
    }));
  }

  /** Has only the routes with errors, so it is empty on most days. */
  recentErrors(nowMs: number): readonly RecentErrors[] {
    return [...this.#steps].flatMap(([route, steps]) => recentErrors(route, steps, nowMs) ?? []);
  }

  /** The routes without a recent error, each with the time since its last answer. */
  working(nowMs: number): readonly (readonly [string, number])[] {
    return [...this.#steps].flatMap(([route, steps]) =>
      recentErrors(route, steps, nowMs) ? [] : [[route, nowMs - (steps.at(-1)?.atMs ?? 0)]],
    );
  }

  /** Takes what the process `pid` has counted since its start. `unchecked` are names of routes. */
  take(pid: number, table: Table, nowMs: number, unchecked: ReadonlySet<string>): void {
    this.takenAtMs = nowMs;
    // Nobody knows when the requests came that the node finds at its start.
    const isFirst = this.#pid === null;
    if (isFirst) this.#restore();
    const isNew = pid !== this.#pid;
    if (isNew) [this.#pid, this.#seen, this.#skipped] = [pid, new Map(), 0];
    for (const [route, row] of table) {
      const [seen, totals] = [this.#seen.get(route), this.#totals.get(route)];
      const added = row.map((value, at) => growth(seen?.[at] ?? 0, value));
      const [errors = 0, ...buckets] = added.slice(0, ABANDONED);
      if (sum(added) === 0) continue;
      this.#seen.set(route, row);
      this.#totals.set(
        route,
        [errors, ...buckets].map((value, at) => value + (totals?.[at] ?? 0)),
      );
      const step = stepOf(
        { atMs: nowMs, requests: sum(buckets), errors },
        added[ABANDONED] ?? 0,
        unchecked.has(route) ? 0 : (added[TIMED_OUT] ?? 0),
      );
      if (!isFirst && step.requests > 0)
        this.#steps.set(route, [...(this.#steps.get(route) ?? []), step]);
    }
    for (const [route, steps] of this.#steps) {
      while ((steps[0]?.atMs ?? Infinity) < nowMs - RECENT_MS.most) steps.shift();
      if (steps.length === 0) this.#steps.delete(route);
    }
    if (isNew) this.save();
  }

  /** Call this after `take` with all lines that the process has left out. Returns the new ones. */
  takeSkipped(count: number): number {
    const before = this.#skipped;
    this.#skipped = count;
    if (count !== before) this.save();
    return growth(before ?? count, count);
  }

  #restore(): void {
    const saved = readJsonFile(this.#path, savedSchema);
    if (saved === null) return;
    this.#skipped = saved.skipped;
    [this.#pid, this.#seen, this.#totals] = [saved.pid, new Map(saved.seen), new Map(saved.totals)];
  }

  /** A full folder must not keep the proxy from its work. */
  save(): void {
    if (this.#pid === null) return;
    const saved = {
      pid: this.#pid,
      seen: [...this.#seen],
      totals: [...this.#totals],
      skipped: this.#skipped,
    };
    try {
      replaceFileNow(this.#path, JSON.stringify(saved), { sync: "nothing" });
    } catch {
      // The totals then fall when the node restarts, which readers take for a reset.
    }
  }
}

/** A counter falls when it overflows, or when a full table has forgotten its row. */
function growth(before: number, now: number): number {
  if (now >= before) return now - before;
  return before > WRAP / 2 ? now + WRAP - before : now;
}
