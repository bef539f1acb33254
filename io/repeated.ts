/**
 * Repeats something as long as the node runs. Two runs never overlap, however often `now` is called
 * and however long a run takes. So retries cannot multiply while an engine hangs.
 */
export class Repeated {
  readonly #run: () => Promise<number>;
  #current: Promise<void> | null = null;
  /** The run that begins when the current one has ended. Null if nobody asked for one. */
  #next: Promise<void> | null = null;
  #timer: NodeJS.Timeout | undefined;
  #isStopped = false;

  /** `run` must not fail. It returns the wait before the next run in milliseconds. */
  constructor(run: () => Promise<number>) {
    this.#run = run;
  }

  /**
   * Starts a run now, or after the current run. All waiting callers share the new run. Resolves
   * when the new run has ended. After `stop`, only waits for the current run.
   */
  now(): Promise<void> {
    if (this.#isStopped) return this.#current ?? Promise.resolve();
    if (this.#current === null) {
      this.#current = this.#begin();
      return this.#current;
    }
    this.#next ??= this.#current.then(() => {
      this.#next = null;
      return this.now();
    });
    return this.#next;
  }

  /** Lets the current run end, and begins no other. */
  stop(): void {
    this.#isStopped = true;
    clearTimeout(this.#timer);
  }

  async #begin(): Promise<void> {
    clearTimeout(this.#timer);
    const waitMs = await this.#run();
    this.#current = null;
    if (!this.#isStopped) this.#timer = setTimeout(() => void this.now(), waitMs).unref();
  }
}
