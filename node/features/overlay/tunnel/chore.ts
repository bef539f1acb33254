import { TICK_MS } from "./link.ts";

/** Work that the tunnel's ticks begin again and again. Two runs never overlap. */
export class Chore {
  readonly #work: () => Promise<void>;
  readonly #waitMs: number;
  #leftMs = 0;
  #isRunning = false;

  constructor(work: () => Promise<void>, waitMs: number) {
    this.#work = work;
    this.#waitMs = waitMs;
  }

  tick(): void {
    if (this.#isRunning) return;
    this.#leftMs -= TICK_MS;
    if (this.#leftMs <= 0) void this.#run();
  }

  /** The next run begins at the first tick at which none runs. */
  hurry(): void {
    this.#leftMs = 0;
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    this.#leftMs = this.#waitMs;
    try {
      await this.#work();
    } catch {
      // A chore that fails waits longer. It says nothing, because `repair` meets the same error.
      this.#leftMs *= 6;
    }
    this.#isRunning = false;
  }
}
