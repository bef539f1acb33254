import type { LogLine } from "../engine.ts";

/**
 * Remembers where to continue a stream of lines. A new stream begins at the first line whose time
 * is `timeMs` or later. It therefore repeats some lines, which `accept` skips. If the clock of the
 * task's node was set back, repeated lines may also have later times.
 */
export class ResumePoint {
  /** The millisecond of the last line, with its first line and its number of lines. */
  #last: { readonly timeMs: number; readonly first: string; count: number } | null = null;
  #latestMs = 0;
  #skip = 0;

  /** The time to continue from; null before the first line. */
  get timeMs(): number | null {
    return this.#last?.timeMs ?? null;
  }

  /** Call this before the stream is opened again. */
  restart(): void {
    this.#skip = this.#last?.count ?? 0;
  }

  /** Returns whether a line is new. Call it once for each line, in order. */
  accept({ timeMs, text }: Pick<LogLine, "timeMs" | "text">): boolean {
    const last = this.#last;
    if (last !== null && this.#skip > 0 && timeMs <= this.#latestMs) {
      // With `tail`, the first stream may have begun in the middle of the millisecond.
      const hasBegun = this.#skip < last.count || text === last.first;
      if (timeMs === last.timeMs && hasBegun) this.#skip -= 1;
      return false;
    }
    this.#skip = 0;
    if (timeMs === last?.timeMs) last.count += 1;
    else this.#last = { timeMs, first: text, count: 1 };
    this.#latestMs = Math.max(this.#latestMs, timeMs);
    return true;
  }
}
