import { pause } from "../../io/waits.ts";
import { fault, faultOf, OrchError } from "../../lib/errors.ts";
import { laterMoment } from "../../lib/moment.ts";
import type { LogLine, LogOptions } from "../engine.ts";
import { ResumePoint } from "./resume-point.ts";
import type { StreamBudget } from "./stream-budget.ts";

export const POLL_MS = 1_000;
/** A turn fails if the task's node sends nothing for this long. */
const SILENCE_MS = 30_000;
/** The engine searches a whole log for new lines. So a reader rests far longer than it has read. */
const REST_FACTOR = 10;
const MAX_REST_MS = 10_000;
const MAX_BROKEN_IN_A_ROW = 5;

export type ReadOptions = Omit<LogOptions, "signal">;

export interface ReaderParts<Line> {
  /** Resolves when the stream is open. */
  readonly open: (options: ReadOptions, signal: AbortSignal) => Promise<AsyncIterable<Line>>;
  readonly options: ReadOptions;
  /** For how long a stream that breaks is opened again. */
  readonly retryMs: number;
  /** Set if streams are scarce. A client that is slow for `patienceMs` then loses its stream. */
  readonly sharing?: {
    readonly budget: StreamBudget;
    readonly patienceMs: number;
    /** The task runs on this node, so following it needs no stream. */
    readonly isLocal: boolean;
  };
  /** Has the lines that the client got in another way. */
  readonly resume?: ResumePoint | undefined;
}

/** Reads the output of a task or a node, for the CLI, the page and the Docker API. */
export class OutputReader<Line extends LogLine> {
  readonly #parts: ReaderParts<Line>;
  readonly #resume: ResumePoint;
  readonly #finished = new AbortController();
  readonly #startMs = performance.now();
  #hasRead = false;
  #isDone = false;
  #broken = 0;
  #failingSinceMs: number | null = null;

  constructor(parts: ReaderParts<Line>) {
    this.#parts = parts;
    this.#resume = parts.resume ?? new ResumePoint();
    if (!parts.options.follow) this.finish();
  }

  /** Whether a finished reader has made its last attempt. */
  get isDone(): boolean {
    return this.#isDone;
  }

  /** Says that no more output will come. `lines` ends when it has read the rest. */
  finish(): void {
    this.#finished.abort();
  }

  /**
   * Yields each line once, also over several calls. Ends when the stream does, or `signal` aborts.
   * Throws OrchError with the reason if the output cannot be read.
   */
  async *lines(signal: AbortSignal): AsyncGenerator<Line, void, undefined> {
    const { budget, isLocal = false } = this.#parts.sharing ?? {};
    [this.#broken, this.#failingSinceMs] = [0, null];
    while (!signal.aborted && !this.#isDone) {
      const isLast = this.#finished.signal.aborted;
      const kept = isLast ? null : budget && !isLocal ? budget.keepOpen() : () => undefined;
      const release = kept ?? (await budget?.turn()) ?? (() => undefined);
      const beginMs = performance.now();
      if (!(yield* this.#attempt(kept !== null, release, signal))) continue;
      this.#isDone = isLast;
      if (this.#finished.signal.aborted) continue;
      if (kept !== null) return;
      const restMs = Math.min((performance.now() - beginMs) * REST_FACTOR, MAX_REST_MS);
      await pause(POLL_MS + restMs, AbortSignal.any([signal, this.#finished.signal]));
    }
  }

  /** Reads one stream. Returns false if it must be opened again. */
  async *#attempt(
    follow: boolean,
    release: () => void,
    gone: AbortSignal,
  ): AsyncGenerator<Line, boolean> {
    const { open, sharing } = this.#parts;
    const over = new AbortController();
    over.signal.addEventListener("abort", release);
    const signal = AbortSignal.any([gone, over.signal, ...(follow ? [this.#finished.signal] : [])]);
    const watch = sharing && new StallWatch(sharing.patienceMs, follow, () => over.abort());
    let isOpen = false;
    this.#resume.restart();
    try {
      const lines = await open({ ...this.#range(), follow }, signal);
      isOpen = true;
      const stream = lines[Symbol.asyncIterator]();
      // A generator that waits for a slow client would not see the signal.
      over.signal.addEventListener("abort", () => void stream.return?.().catch(() => undefined));
      for await (const line of { [Symbol.asyncIterator]: () => stream }) {
        this.#failingSinceMs = null;
        // A repeated line is no progress, because each retry may break right after it.
        if (!this.#resume.accept(line)) continue;
        this.#broken = 0;
        watch?.turnTo("client");
        yield line;
        if (signal.aborted) return false;
        watch?.turnTo("node");
      }
      if (over.signal.aborted)
        throw new OrchError(fault("unreachable", "A node did not answer in time", ""));
      this.#hasRead ||= !signal.aborted;
      return !signal.aborted;
    } catch (error) {
      if (signal.aborted && !over.signal.aborted) return false;
      if (!this.#mayRetry(error, isOpen)) {
        this.#isDone =
          !follow && this.#finished.signal.aborted && faultOf(error).code === "not-found";
        throw error;
      }
    } finally {
      watch?.stop();
      over.abort();
    }
    await pause(Math.min(200 * this.#broken, POLL_MS), gone);
    return false;
  }

  #mayRetry(error: unknown, wasOpen: boolean): boolean {
    this.#broken += 1;
    this.#failingSinceMs ??= performance.now();
    const isTimeUp = performance.now() - this.#failingSinceMs >= this.#parts.retryMs;
    if (isTimeUp || faultOf(error).code !== "unreachable") return false;
    // If the stream never opened, the client has already tried for its whole timeout.
    return this.#parts.options.follow || (wasOpen && this.#broken <= MAX_BROKEN_IN_A_ROW);
  }

  #range(): Omit<ReadOptions, "follow"> {
    const { tail, since } = this.#parts.options;
    const { timeMs } = this.#resume;
    if (timeMs !== null) return { tail: null, since: { kind: "at", ms: timeMs } };
    const passedMs = Math.ceil(performance.now() - this.#startMs);
    if (tail === 0 && this.#hasRead) return { tail: null, since: { kind: "ago", ms: passedMs } };
    return { tail: this.#hasRead ? null : tail, since: since && laterMoment(since, passedMs) };
  }
}

/** Ends a stream whose client has been too slow in total, or whose node is silent in a turn. */
class StallWatch {
  readonly #timer: NodeJS.Timeout;
  #waitsFor: "client" | "node" = "node";
  #silentMs = 0;

  constructor(patienceMs: number, follow: boolean, end: () => void) {
    const everyMs = Math.min(patienceMs, POLL_MS / 4);
    let slowMs = 0;
    this.#timer = setInterval(() => {
      if (this.#waitsFor === "client") slowMs += everyMs;
      else if (!follow) this.#silentMs += everyMs;
      if (this.#waitsFor === "client" ? slowMs >= patienceMs : this.#silentMs >= SILENCE_MS) end();
    }, everyMs);
  }

  turnTo(side: "client" | "node"): void {
    this.#waitsFor = side;
    this.#silentMs = 0;
  }

  stop(): void {
    clearInterval(this.#timer);
  }
}
