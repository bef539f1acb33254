import { asksOf, type DeviceAsk, GPU } from "./devices.ts";
import type { ServiceSpec } from "../spec.ts";

/** What some tasks with GPUs need, and about how many such tasks there are. */
export interface GpuShape extends Pick<DeviceAsk, "shareMilli" | "models"> {
  readonly cpuMilli: number;
  readonly count: number;
  readonly tasks: number;
}

/** Packing measures each node against each shape, so only the most frequent shapes count. */
const MAX_SHAPES = 48;
/** A shape does not count if the most frequent one has more than this many times its tasks. */
const RARE = 32;

/** Counts the placed tasks with GPUs by their needs. Packing expects more tasks like these. */
export class GpuMix {
  readonly #counts = new Map<string, GpuShape>();
  #shapes: readonly GpuShape[] | null = null;

  /** The most frequent shapes. Their numbers are rounded, so that the list rarely changes. */
  get shapes(): readonly GpuShape[] {
    this.#shapes ??= [...this.#counts]
      .toSorted(([a, x], [b, y]) => rounded(y.tasks) - rounded(x.tasks) || (a < b ? -1 : 1))
      .slice(0, MAX_SHAPES)
      .map(([, shape]) => ({ ...shape, tasks: rounded(shape.tasks) }))
      .filter(({ tasks }, _, [first]) => tasks * RARE >= (first?.tasks ?? 0));
    return this.#shapes;
  }

  copyFrom(other: GpuMix): void {
    for (const [key, shape] of other.#counts) this.#counts.set(key, shape);
    this.#shapes = null;
  }

  count(service: ServiceSpec, sign: 1 | -1): void {
    for (const { kind, count, shareMilli, models } of asksOf(service)) {
      if (kind !== GPU || count === "all" || shareMilli === 0) continue;
      const shape = { cpuMilli: service.reservations.cpuMilli, count, shareMilli, models };
      const key = JSON.stringify(shape);
      const tasks = (this.#counts.get(key)?.tasks ?? 0) + sign;
      if (tasks === 0) this.#counts.delete(key);
      else this.#counts.set(key, { ...shape, tasks });
      if (rounded(tasks) !== rounded(tasks - sign)) this.#shapes = null;
    }
  }
}

/** Rounds down to a power of two. */
function rounded(count: number): number {
  return count === 0 ? 0 : 1 << (31 - Math.clz32(count));
}
