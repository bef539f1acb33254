/** Calls `work` after `delayMs`. Returns a function that cancels this. */
type Timer = (delayMs: number, work: () => void) => () => void;

function ownTimer(delayMs: number, work: () => void): () => void {
  const timer = setTimeout(work, delayMs).unref();
  return () => clearTimeout(timer);
}

/**
 * Repeats something as long as the node runs. Two runs never overlap, however often `now` is called
 * and however long a run takes. So retries cannot multiply while an engine hangs.
 */
export class Repeated {
  readonly #run: () => Promise<number>;
  readonly #timer: Timer;
  #current: Promise<void> | null = null;
  /** The run that begins when the current one has ended. Null if nobody asked for one. */
  #next: Promise<void> | null = null;
  #due: { readonly atMs: number; readonly cancel: () => void } | null = null;
  #isStopped = false;

  /** `run` must not fail. It returns the wait before the next run in milliseconds, or Infinity. */
  constructor(run: () => Promise<number>, timer: Timer = ownTimer) {
    this.#run = run;
    this.#timer = timer;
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

  /** Asks for a run after `delayMs`, unless one begins before that. */
  runWithin(delayMs: number): void {
    const atMs = performance.now() + delayMs;
    if (this.#isStopped || atMs >= (this.#due?.atMs ?? Infinity)) return;
    this.#due?.cancel();
    this.#due = { atMs, cancel: this.#timer(delayMs, () => void this.now()) };
  }

  /** Lets the current run end, and begins no other. */
  stop(): void {
    this.#isStopped = true;
    this.#due?.cancel();
  }

  async #begin(): Promise<void> {
    this.#due?.cancel();
    this.#due = null;
    const waitMs = await this.#run();
    this.#current = null;
    this.runWithin(waitMs);
  }
}
