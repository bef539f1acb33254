import type { Millis } from "../../lib/millis.ts";
import type { TaskId } from "../../state/ids.ts";

/** At most one time for each task, at which it is due. No call goes through all tasks. */
export class Timers {
  readonly #times = new Map<TaskId, Millis>();
  /** The earliest comes last. An entry that differs from `#times` was cancelled. */
  readonly #queue: (readonly [TaskId, Millis])[] = [];

  /** Null cancels the task's timer. */
  set(task: TaskId, atMs: Millis | null): void {
    if (atMs === null) return void this.#times.delete(task);
    if (this.#times.get(task) === atMs) return;
    this.#times.set(task, atMs);
    let [low, high] = [0, this.#queue.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.#queue[middle]?.[1] ?? 0) >= atMs) low = middle + 1;
      else high = middle;
    }
    this.#queue.splice(low, 0, [task, atMs]);
  }

  get nextAtMs(): Millis | null {
    return this.#next()?.[1] ?? null;
  }

  /** Removes the timers that are due, and returns their tasks. */
  takeDue(now: Millis): readonly TaskId[] {
    const due: TaskId[] = [];
    for (let next = this.#next(); next !== undefined && next[1] <= now; next = this.#next()) {
      this.#times.delete(next[0]);
      due.push(next[0]);
    }
    return due;
  }

  #next(): readonly [TaskId, Millis] | undefined {
    for (; ; this.#queue.pop()) {
      const last = this.#queue.at(-1);
      if (last === undefined || this.#times.get(last[0]) === last[1]) return last;
    }
  }
}
