import type { Millis } from "../../../lib/millis.ts";

/** A baseline is used once its samples span this time. */
const WARM_UP_MS = 19_000;
/** It mostly reflects this much of the past. */
const MEMORY_MS = 600_000;

/** The usual value of a figure. Samples count by time, so a burst of them has little weight. */
export class Baseline {
  readonly #sampleMs: number;
  #mean = 0;
  #spanMs = 0;
  #lastAtMs: Millis | null = null;

  /**
   * `sampleMs`: the longest time for which one sample counts. Without this limit, the first sample
   * after a long symptom would replace all earlier ones.
   */
  constructor(sampleMs: number = 2_000) {
    this.#sampleMs = sampleMs;
  }

  /** Null while it is not known. */
  get value(): number | null {
    return this.#spanMs >= WARM_UP_MS ? this.#mean : null;
  }

  /** The first sample has no weight, because it is taken while everything starts. */
  add(sample: number, now: Millis): void {
    const countsMs = Math.min(now - (this.#lastAtMs ?? now), this.#sampleMs);
    this.#spanMs = Math.min(this.#spanMs + countsMs, MEMORY_MS);
    if (countsMs > 0) this.#mean += (countsMs / this.#spanMs) * (sample - this.#mean);
    this.#lastAtMs = now;
  }
}
