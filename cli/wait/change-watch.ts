import { setTimeout as delay } from "node:timers/promises";
import { pause } from "../../io/waits.ts";
import { OrchError } from "../../lib/errors.ts";
import type { EventView } from "../../contract/cluster.ts";
import { type EventSource, followEvents } from "../client/follow-events.ts";

export interface WatchOptions {
  /** Whether an event is about the thing that the command waits for. */
  readonly concerns: (event: EventView) => boolean;
  /**
   * After the first event, the watch waits this long for further events, so that one read covers
   * all of them.
   */
  readonly gatherMs: number;
  /** The watch ends when this signal aborts. If null, only `stop` ends the watch. */
  readonly signal: AbortSignal | null;
}

/**
 * A command reads again at least this often. Events may be missing: a busy node refuses the stream,
 * and a node that restores a snapshot sends no events about the log entries that it skips.
 */
const READ_AGAIN_MS = 5_000;
/** Timers count whole milliseconds, so they can fire this much before a caller's deadline. */
const TIMER_SLACK_MS = 3;

/**
 * Tells a waiting command when to read again. It follows the event stream, starting at the log
 * index of the client's newest answer, so it misses no change after that answer. If the stream
 * fails, the command still reads every few seconds.
 */
export class ChangeWatch {
  readonly #options: WatchOptions;
  readonly #stopped: AbortController = new AbortController();
  readonly #signal: AbortSignal;
  #change = Promise.withResolvers<true>();
  /** Says that the answering node has left the cluster. */
  #removed: OrchError | null = null;

  constructor(client: EventSource, options: WatchOptions) {
    this.#options = options;
    const { signal } = this.#stopped;
    this.#signal = options.signal === null ? signal : AbortSignal.any([signal, options.signal]);
    void this.#follow(client);
  }

  async #follow(client: EventSource): Promise<void> {
    while (!this.#signal.aborted) {
      try {
        const since = String(client.index);
        const events = followEvents(
          client,
          () => since,
          this.#signal,
          () => this.notify(),
        );
        for await (const event of events) if (this.#options.concerns(event)) this.notify();
      } catch (error) {
        if (error instanceof OrchError && error.fault.code === "removed") {
          this.#removed = error;
          return this.notify();
        }
        // Any other error only means that there are no events for now. If the cluster itself cannot
        // answer, the command's next read says why.
      }
      await pause(READ_AGAIN_MS, this.#signal);
    }
  }

  /** Makes `next` resolve. Callers use this for changes that the event stream does not contain. */
  notify(): void {
    this.#change.resolve(true);
  }

  /**
   * Resolves when the command should read again. Returns true if something has changed since the
   * last call. Otherwise returns false after `waitMs`, which is capped at a few seconds. Throws
   * OrchError `removed` if the answering node has left the cluster, and the abort reason if
   * `signal` aborts.
   */
  async next(waitMs: number = READ_AGAIN_MS): Promise<boolean> {
    const over = new AbortController();
    const signal = AbortSignal.any([over.signal, this.#signal]);
    const late = delay(Math.min(waitMs, READ_AGAIN_MS) + TIMER_SLACK_MS, false as const, {
      signal,
    });
    late.catch(() => undefined);
    try {
      if (!(await Promise.race([this.#change.promise, late]))) return false;
    } finally {
      over.abort();
    }
    await delay(this.#options.gatherMs, undefined, { signal: this.#signal });
    // The node may leave while further events are gathered, so check this only now.
    if (this.#removed !== null) throw this.#removed;
    this.#change = Promise.withResolvers();
    return true;
  }

  stop(): void {
    this.#stopped.abort();
  }
}
