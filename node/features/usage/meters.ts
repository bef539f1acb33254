import type { RouteCounts } from "../../../contract/requests.ts";
import type { TaskUsage, Usage } from "../../../runtime/engine.ts";
import { KINDS, type Row } from "./table.ts";

/* Turns measurements into the rows of a minute. Times are by a steady clock. No I/O. */

/** A rate over a shorter time would be mostly noise. */
const MIN_SPAN_MS = 2_000;

export type Rows = ReadonlyMap<string, Row>;

export function added(a: Row, b: Row): Row {
  return b.map((value, at) => value + (a[at] ?? 0));
}

/** The machines in one minute: the mean of their CPU, and the most memory and disk. */
export class MachineMeter {
  readonly #seen = new Map<string, { readonly looks: number; readonly row: Row }>();

  add(node: string, { cpuMilli, memoryMib, diskMib }: Usage, ageMs: number): void {
    const { looks = 0, row: [cpu = 0, memory = 0, disk = 0, ageS = 0] = [] } =
      this.#seen.get(node) ?? {};
    const mean = (before: number, value: number): number => before + (value - before) / (looks + 1);
    const most = [Math.max(memory, memoryMib), Math.max(disk, diskMib)];
    const row = [mean(cpu, cpuMilli), ...most, Math.ceil(mean(ageS, Math.max(0, ageMs) / 1_000))];
    this.#seen.set(node, { looks: looks + 1, row });
  }

  get rows(): Rows {
    return new Map(Array.from(this.#seen, ([node, { row }]) => [node, row]));
  }

  /** The row of the cluster. */
  get sum(): Row {
    const rows = Array.from(this.#seen.values(), ({ row }) => [...row.slice(0, -1), 1]);
    return rows.reduce(added, [0, 0, 0, 0]);
  }
}

export interface OwnTask {
  readonly task: string;
  /** As `<job>.<service>`. */
  readonly service: string;
}

type Measured = Pick<TaskUsage, "cpuMs" | "memoryBytes"> & { readonly task: string };

/** The services of a node. CPU is the difference between two measurements of a task. */
export class ServiceMeter {
  /** Null for a task that is older than this process, until it has been measured. */
  #marks: ReadonlyMap<string, { readonly atMs: number; readonly cpuMs: number } | null>;
  #markedMs: number;

  constructor(inherited: readonly OwnTask[], nowMs: number) {
    this.#marks = new Map(inherited.map(({ task }) => [task, null]));
    this.#markedMs = nowMs;
  }

  /** The rows since the last `mark`. A service has none if the CPU of one task is not known. */
  rows(tasks: readonly OwnTask[], usages: readonly Measured[], nowMs: number): Rows {
    const services = new Map(tasks.map(({ task, service }) => [task, service]));
    const rows = new Map<string, Row>();
    for (const { task, cpuMs, memoryBytes } of usages) {
      const service = services.get(task) ?? "";
      const known = this.#marks.get(task);
      const mark = known === undefined ? { atMs: this.#markedMs, cpuMs: 0 } : known;
      const usedMs = mark === null || cpuMs < mark.cpuMs ? cpuMs : cpuMs - mark.cpuMs;
      const spanMs = nowMs - (mark?.atMs ?? nowMs);
      // A container that starts again counts from zero. But the sum of a process group also falls
      // if one of them ends, and then the rest may be the work of days.
      const isKnown = spanMs >= MIN_SPAN_MS && (cpuMs >= (mark?.cpuMs ?? 0) || cpuMs <= spanMs);
      const cpuMilli = isKnown ? (1_000 * usedMs) / spanMs : NaN;
      rows.set(service, added(rows.get(service) ?? [], [cpuMilli, memoryBytes / 2 ** 20, 1]));
    }
    return new Map([...rows].filter(([, [cpuMilli]]) => !Number.isNaN(cpuMilli)));
  }

  /** Begins a new minute. `tasks` are all tasks of the node. */
  mark(tasks: readonly OwnTask[], usages: readonly Measured[], nowMs: number): void {
    const marks = new Map(this.#marks);
    for (const { task, cpuMs } of usages) marks.set(task, { atMs: nowMs, cpuMs });
    const present = new Set(tasks.map(({ task }) => task));
    this.#marks = new Map([...marks].filter(([task]) => present.has(task)));
    this.#markedMs = nowMs;
  }
}

/** The routes of a node's proxy, from its growing counts and the time of their reading. */
export class RouteMeter {
  #mark: { readonly atMs: number; readonly counts: Rows } | null = null;

  /** False until the proxy has told its counts, which may be older than this process. */
  get isCounting(): boolean {
    return this.#mark !== null;
  }

  /** The rates since the last `mark`, of the routes that had requests. Null if none are known. */
  rows(counts: readonly RouteCounts[], nowMs: number): { routes: Rows; sum: Row } | null {
    const mark = this.#mark;
    if (mark === null || counts.length === 0 || nowMs - mark.atMs < MIN_SPAN_MS) return null;
    const routes = new Map<string, Row>();
    for (const [route, now] of rowsOf(counts)) {
      const grown = now.map((value, at) => value - (mark.counts.get(route)?.[at] ?? 0));
      // A new proxy counts from zero.
      const row = grown.some((value) => value < 0) ? now : grown;
      const rates = row.map((value) => (1_000 * value) / (nowMs - mark.atMs));
      if (row[0] !== 0) routes.set(route, rates);
    }
    const nothing = Array.from({ length: KINDS.proxy.columns }, () => 0);
    return { routes, sum: [...routes.values()].reduce(added, nothing) };
  }

  mark(counts: readonly RouteCounts[], nowMs: number): void {
    this.#mark = counts.length === 0 ? null : { atMs: nowMs, counts: rowsOf(counts) };
  }
}

function rowsOf(counts: readonly RouteCounts[]): Rows {
  return new Map(counts.map((each) => [each.route, [each.requests, each.errors, ...each.buckets]]));
}
