import type { LogLine } from "../engine.ts";
import type { OutputReader } from "./reader.ts";

/** Runs one reader for each task of a set that changes. */
export class Follower<Line extends LogLine> {
  readonly #readers: Map<string, OutputReader<Line>>;
  readonly #running = new Map<string, Promise<unknown>>();
  readonly #signal: AbortSignal;

  /** A later follower with the same `readers` continues their output. */
  constructor(signal: AbortSignal, readers: Map<string, OutputReader<Line>> = new Map()) {
    this.#signal = signal;
    this.#readers = readers;
  }

  get isIdle(): boolean {
    return this.#running.size === 0;
  }

  /**
   * Passes a task's lines to `take`, which must not fail. Returns false if that is in progress. The
   * stream of a task can end before the task does, and a further call then continues it.
   */
  read(
    task: string,
    newReader: () => OutputReader<Line>,
    take: (lines: AsyncIterable<Line>) => Promise<unknown>,
  ): boolean {
    if (this.#running.has(task) || this.#signal.aborted) return false;
    const reader = this.#readers.get(task) ?? newReader();
    if (reader.isDone) return false;
    this.#readers.set(task, reader);
    const running = take(reader.lines(this.#signal)).finally(() => this.#running.delete(task));
    this.#running.set(task, running);
    return true;
  }

  /** Lets the reader of a task end when it has read the rest. */
  finish(task: string): void {
    this.#readers.get(task)?.finish();
  }

  /** Forgets a task that will not be named again. Its reader still reads the rest. */
  forget(task: string): void {
    this.finish(task);
    this.#readers.delete(task);
  }

  async whenIdle(): Promise<void> {
    await Promise.all(this.#running.values());
  }
}
