/** Further work of the same caller is dropped. */
export const MAX_WAITING = 1_000;

/**
 * Does one piece of work for each caller in each turn of the event loop. A turn reads many packets,
 * so a flood fills only its sender's queue, and not the socket's buffer that all callers share. A
 * rate limit alone cannot promise that, because a busy machine may be slower than any rate.
 */
export class FairQueue {
  readonly #waiting: Map<object, (() => void)[]> = new Map();

  get isIdle(): boolean {
    return this.#waiting.size === 0;
  }

  /** `work` must neither throw nor add work. */
  add(caller: object, work: () => void): void {
    if (this.#waiting.size === 0) setImmediate(() => this.#turn());
    const queue = this.#waiting.get(caller) ?? [];
    if (queue.length < MAX_WAITING) queue.push(work);
    this.#waiting.set(caller, queue);
  }

  #turn(): void {
    for (const [caller, queue] of this.#waiting) {
      queue.shift()?.();
      if (queue.length === 0) this.#waiting.delete(caller);
    }
    if (this.#waiting.size > 0) setImmediate(() => this.#turn());
  }
}
