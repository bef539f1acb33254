const MIN_BYTES = 32 << 10;

/**
 * Chooses the size of each piece of a transfer that has one piece on its way at a time. Other
 * messages on the same link wait for at most that piece, so its duration limits their delay.
 */
export class Pace {
  bytes: number = MIN_BYTES;
  readonly #delayMs: number;
  readonly #maxBytes: number;
  /** The quickest piece so far, which is about the time of the round trips alone. */
  #floorMs = Infinity;

  /** `delayMs`: how much longer than the round trips a piece should take. */
  constructor(delayMs: number, maxBytes: number) {
    this.#delayMs = delayMs;
    this.#maxBytes = maxBytes;
  }

  /** Takes the duration of a piece of the present size. */
  took(tookMs: number): void {
    this.#floorMs = Math.min(this.#floorMs, tookMs);
    const factor = Math.min(2, this.#delayMs / (tookMs - this.#floorMs));
    this.bytes = Math.max(MIN_BYTES, Math.min(this.#maxBytes, Math.floor(this.bytes * factor)));
  }
}
