import type { PlotGroup } from "../../contract/page.ts";
import type { TaskUsageView } from "../../contract/tasks.ts";

export const TASK_STEP_MS = 2_000;
const KEPT_STEPS = 300;
/** A longer time without a measurement is a gap. */
const GAP_MS = 30_000;

type Measured = Pick<TaskUsageView, "atMs" | "cpuMs" | "memoryBytes">;
type Sample = readonly [dateMs: number, cpuMilli: number | null, memoryMib: number | null];

/** One task while a page shows it. The nodes keep a history only of whole services. No I/O. */
export class TaskPlot {
  #samples: readonly Sample[] = [];
  #before: Measured | null = null;

  /** `usage` is null if the task could not be measured. */
  add(usage: Measured | null, dateMs: number): void {
    const before = this.#before ?? usage;
    this.#before = usage;
    const spanMs = (usage?.atMs ?? 0) - (before?.atMs ?? 0);
    const cpuMs = (usage?.cpuMs ?? 0) - (before?.cpuMs ?? 0);
    // A task that has started again counts from zero.
    const isComparable = usage !== null && spanMs > 0 && spanMs <= GAP_MS && cpuMs >= 0;
    const cpuMilli = isComparable ? Math.round((1_000 * cpuMs) / spanMs) : null;
    const earlier = this.#samples.filter(
      ([atMs]) => atMs < dateMs && dateMs - atMs < KEPT_STEPS * TASK_STEP_MS,
    );
    const lastMs = earlier.at(-1)?.[0] ?? dateMs;
    const gap: Sample[] = dateMs - lastMs > GAP_MS ? [[lastMs + TASK_STEP_MS, null, null]] : [];
    const sample: Sample = [dateMs, cpuMilli, usage && usage.memoryBytes / 2 ** 20];
    this.#samples = [...earlier, ...gap, sample].slice(-KEPT_STEPS);
  }

  group(task: string): PlotGroup {
    const samples = this.#samples;
    return {
      title: "This task, since you opened it",
      logs: { kind: "output", name: task },
      timesMs: samples.map(([atMs]) => atMs),
      stepMs: TASK_STEP_MS,
      figures: {
        cpuMilli: samples.map(([, cpu]) => cpu),
        memoryMib: samples.map((each) => each[2]),
      },
      marks: [],
    };
  }
}
