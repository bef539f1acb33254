import type { Millis } from "../../../lib/millis.ts";

/** A baseline is used once its samples span this time. */
const WARM_UP_MS = 19_000;
/** It mostly reflects this much of the past. */
const MEMORY_MS = 600_000;

/** The usual value of a figure. Samples count by time, so a burst of them has little weight. */
export class Baseline {
  #mean = 0;
  #firstAtMs: Millis | null = null;
  #lastAtMs: Millis = 0;

  /** Null while it is not known. */
  get value(): number | null {
    return this.#lastAtMs - (this.#firstAtMs ?? Infinity) >= WARM_UP_MS ? this.#mean : null;
  }

  /** The first sample has no weight, because it is taken while everything starts. */
  add(sample: number, now: Millis): void {
    this.#firstAtMs ??= now;
    const spanMs = Math.min(now - this.#firstAtMs, MEMORY_MS);
    const weight = spanMs > 0 ? Math.min(1, (now - this.#lastAtMs) / spanMs) : 0;
    this.#mean += weight * (sample - this.#mean);
    this.#lastAtMs = now;
  }
}
