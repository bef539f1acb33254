import { isAway } from "../../conditions/machines.ts";
import type { NodeView } from "../../contract/nodes.ts";
import type { Sample } from "../../contract/page.ts";
import type { TaskStatsView, TaskUsageView } from "../../contract/tasks.ts";

export const STEP_MS = 2_000;
const KEPT_MS = 10 * 60_000;
/** A small cluster has all tasks measured this often, so that their plots do not begin empty. */
export const SURVEY_MS = 10_000;
/** A longer time without a sample is drawn as a gap. */
const GAP_MS = 3 * SURVEY_MS;
/** In a large cluster, a node gossips its usage only a few times a minute. */
const FRESH_MS = 60_000;
const MAX_SERIES = 2_000;

export const CLUSTER = "cluster";

/** What the node uses now. Null if that is not known. */
export function usageOf(node: NodeView): NodeView["usage"] {
  return node.usage === null || node.usage.ageMs > FRESH_MS || isAway(node) ? null : node.usage;
}

/** The CPU and memory of the last minutes. It lives only in the memory of `orch ui`. */
export class UsageHistory {
  /** The one that was added to last comes last. */
  readonly #series = new Map<string, readonly Sample[]>();
  /** The last measurement of each task. CPU is the difference between two. */
  readonly #measured = new Map<string, { readonly atMs: number; readonly cpuMs: number }>();

  /** The keys are `CLUSTER`, `node NAME`, `job NAME` and `task ID`. */
  of(key: string, dateMs: number): readonly Sample[] {
    return (this.#series.get(key) ?? []).filter(([atMs]) => dateMs - atMs <= KEPT_MS);
  }

  addNodes(nodes: readonly NodeView[], dateMs: number): void {
    const lastMs = this.#series.get(CLUSTER)?.at(-1)?.[0] ?? 0;
    if (Math.abs(dateMs - lastMs) < STEP_MS) return;
    const samples = nodes.flatMap((node) => {
      const usage = usageOf(node);
      if (usage === null) return [];
      return [this.#add(`node ${node.name}`, [dateMs, usage.cpuMilli, usage.memoryMib])];
    });
    if (samples.length > 0) this.#add(CLUSTER, sumOf(samples, dateMs));
  }

  /** `areWholeJobs`: these are all running tasks of their jobs, so they can be summed up. */
  addTasks(stats: readonly TaskStatsView[], areWholeJobs: boolean, dateMs: number): void {
    for (const [job, own] of Map.groupBy(stats, ({ slot }) => slot.split(".")[0])) {
      const samples = own.flatMap(({ task, usage }) =>
        usage === null ? [] : [this.#addTask(task, usage, dateMs)],
      );
      if (areWholeJobs && samples.length > 0) this.#add(`job ${job}`, sumOf(samples, dateMs));
    }
  }

  #addTask(task: string, usage: TaskUsageView, dateMs: number): Sample {
    const key = `task ${task}`;
    const before = this.#measured.get(key) ?? usage;
    const [spanMs, cpuMs] = [usage.atMs - before.atMs, usage.cpuMs - before.cpuMs];
    // Two measurements may overlap, and the difference between them would be mostly noise.
    if (before !== usage && Math.abs(spanMs) < STEP_MS / 2)
      return this.#series.get(key)?.at(-1) ?? [dateMs, null, null];
    this.#measured.set(key, usage);
    // A task that has started again counts from zero.
    const isComparable = spanMs > 0 && spanMs <= GAP_MS && cpuMs >= 0;
    const cpuMilli = isComparable ? Math.round((1_000 * cpuMs) / spanMs) : null;
    return this.#add(key, [dateMs, cpuMilli, usage.memoryBytes / 2 ** 20]);
  }

  #add(key: string, sample: Sample): Sample {
    const [dateMs] = sample;
    const earlier = this.of(key, dateMs).filter(([atMs]) => atMs < dateMs);
    const lastMs = earlier.at(-1)?.[0] ?? dateMs;
    const gap: Sample[] = dateMs - lastMs > GAP_MS ? [[lastMs + STEP_MS, null, null]] : [];
    this.#series.delete(key);
    this.#series.set(key, [...earlier, ...gap, sample].slice(-KEPT_MS / STEP_MS));
    const [oldest = ""] = this.#series.keys();
    if (this.#series.size > MAX_SERIES)
      for (const table of [this.#series, this.#measured]) table.delete(oldest);
    return sample;
  }
}

function sumOf(samples: readonly Sample[], dateMs: number): Sample {
  const sum = (column: 1 | 2): number | null => {
    const known = samples.flatMap((sample) => sample[column] ?? []);
    return known.length === 0 ? null : known.reduce((all, value) => all + value);
  };
  return [dateMs, sum(1), sum(2)];
}
