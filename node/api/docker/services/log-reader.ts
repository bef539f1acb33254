import { fault, faultOf, OrchError } from "../../../../lib/errors.ts";
import { pause } from "../../../../io/waits.ts";
import type { LogLine } from "../../../../runtime/engine.ts";
import type { TaskLogOptions } from "../../../features/streams/task-logs.ts";

/*
 * Reads the output of one task. A node may open only 128 streams to a peer, and all its streams may
 * pass through one relay. So only the first readers keep a stream open. Others take turns.
 */

const OPEN_STREAMS = 100;
const TURNS = 6;
/** A turn fails if the task's node sends nothing for this long. */
const SILENCE_MS = 30_000;
export const POLL_MS = 1_000;
/** The engine searches a whole log for new lines. So a reader rests far longer than it has read. */
const REST_FACTOR = 10;
const MAX_REST_MS = 10_000;

/** The streams that all clients of one node share. */
export class StreamBudget {
  #open = 0;
  #turns = 0;
  /** At most one for each reader. */
  readonly #waiting: (() => void)[] = [];

  /** Returns the function that gives the stream back, or null if none is free. */
  keepOpen(): (() => void) | null {
    if (this.#open >= OPEN_STREAMS) return null;
    this.#open += 1;
    return () => {
      this.#open -= 1;
    };
  }

  /** Waits for a turn. Returns the function that ends it. */
  async turn(): Promise<() => void> {
    if (this.#turns < TURNS) this.#turns += 1;
    else
      await new Promise<void>((resolve) => {
        this.#waiting.push(resolve);
      });
    return () => {
      const next = this.#waiting.shift();
      if (next === undefined) this.#turns -= 1;
      else next();
    };
  }
}

interface Parts {
  readonly open: (options: TaskLogOptions, signal: AbortSignal) => AsyncIterable<LogLine>;
  readonly options: TaskLogOptions;
  readonly isLocal: boolean;
  readonly budget: StreamBudget;
  /** The reader gives its stream back when it has waited this long for its client. */
  readonly patienceMs: number;
  readonly write: (line: LogLine) => void;
  /** Null if the client has room. Otherwise resolves when it has, or when it is gone. */
  readonly room: () => Promise<void> | null;
  /** Aborts when the client is gone. */
  readonly signal: AbortSignal;
}

export class LogReader {
  readonly #parts: Parts;
  readonly #ended = new AbortController();
  readonly #startMs = performance.now();
  /** The newest millisecond that was written, with its first line and its number of lines. */
  #place: { readonly timeMs: number; readonly first: string; count: number } | null = null;
  #hasRead = false;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** Says that no more output will come. `run` returns when it has read the rest. */
  finish(): void {
    this.#ended.abort();
  }

  /** Writes each line once. Returns why some output is missing, or null. Never rejects. */
  async run(): Promise<string | null> {
    const { budget, isLocal, room, signal } = this.#parts;
    while (!signal.aborted) {
      await room();
      const isLast = this.#ended.signal.aborted;
      const kept = isLast ? null : isLocal ? () => undefined : budget.keepOpen();
      const release = kept ?? (await budget.turn());
      const beginMs = performance.now();
      try {
        if ((await this.#read(kept !== null)) === "interrupted") continue;
        if (isLast) break;
      } catch (error) {
        const { code, message } = faultOf(error);
        // Nodes remove the containers of old tasks.
        if (isLast) return code === "not-found" ? null : message;
      } finally {
        release();
      }
      const restMs = kept === null ? (performance.now() - beginMs) * REST_FACTOR : 0;
      await pause(
        POLL_MS + Math.min(restMs, MAX_REST_MS),
        AbortSignal.any([signal, this.#ended.signal]),
      );
    }
    return null;
  }

  async #read(follow: boolean): Promise<"complete" | "interrupted"> {
    const { open, room, write, signal: gone } = this.#parts;
    const over = new AbortController();
    const signal = AbortSignal.any([gone, over.signal, ...(follow ? [this.#ended.signal] : [])]);
    if (signal.aborted || room() !== null) return "interrupted";
    const silence = follow ? undefined : setTimeout(() => over.abort(), SILENCE_MS);
    const isNew = this.#resume();
    let { patienceMs } = this.#parts;
    try {
      for await (const line of open({ ...this.#range(), follow }, signal)) {
        silence?.refresh();
        if (isNew(line)) write(line);
        const full = room();
        if (full === null) continue;
        patienceMs -= await timeOf(full, patienceMs);
        if (patienceMs <= 0) return "interrupted";
      }
      if (over.signal.aborted)
        throw new OrchError(fault("unreachable", "A node did not answer in time", ""));
      this.#hasRead ||= !signal.aborted;
      return "complete";
    } finally {
      clearTimeout(silence);
      over.abort();
    }
  }

  #range(): Omit<TaskLogOptions, "follow"> {
    const { tail, since } = this.#parts.options;
    if (this.#place !== null) return { tail: null, since: { kind: "at", ms: this.#place.timeMs } };
    if (tail !== 0) return { tail: this.#hasRead ? null : tail, since };
    if (!this.#hasRead) return { tail, since };
    return { tail: null, since: { kind: "ago", ms: Math.ceil(performance.now() - this.#startMs) } };
  }

  /** Returns a test for the lines of the next read, which repeats those of the last millisecond. */
  #resume(): (line: LogLine) => boolean {
    const from = this.#place && { ...this.#place };
    let skipped = 0;
    return ({ timeMs, text }) => {
      if (from !== null && skipped < from.count && timeMs <= from.timeMs) {
        // With `tail`, the first read may have begun in the middle of the millisecond.
        if (timeMs === from.timeMs && (skipped > 0 || text === from.first)) skipped += 1;
        return false;
      }
      skipped = Infinity;
      if (this.#place === null || timeMs > this.#place.timeMs)
        this.#place = { timeMs, first: text, count: 1 };
      else if (timeMs === this.#place.timeMs) this.#place.count += 1;
      return true;
    };
  }
}

/** Waits for a promise for at most `limitMs`. Returns how long it has waited. */
function timeOf(promise: Promise<void>, limitMs: number): Promise<number> {
  const beginMs = performance.now();
  const waited = Promise.withResolvers<number>();
  const timer = setTimeout(waited.resolve, limitMs, limitMs);
  void promise.then(() => waited.resolve(performance.now() - beginMs));
  return waited.promise.finally(() => clearTimeout(timer));
}
