const MIN_BYTES = 64 << 10;
/** The best of so many pieces counts. A busy processor delays pieces of any size. */
const PIECES = 4;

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
  /** The size that each of the last pieces has suggested. */
  #fitting: readonly number[] = [];

  /** `delayMs`: how much longer than the round trips a piece should take. */
  constructor(delayMs: number, maxBytes: number) {
    this.#delayMs = delayMs;
    this.#maxBytes = maxBytes;
  }

  /** Takes the duration of a piece of the present size. */
  took(tookMs: number): void {
    this.#floorMs = Math.min(this.#floorMs, tookMs);
    const factor = Math.min(2, this.#delayMs / (tookMs - this.#floorMs));
    this.#fitting = [...this.#fitting, Math.floor(this.bytes * factor)].slice(-PIECES);
    this.bytes = Math.min(this.#maxBytes, Math.max(MIN_BYTES, ...this.#fitting));
  }
}
