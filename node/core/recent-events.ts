import type { StateEvent } from "../../state/outcome.ts";
import { EVENTS_KEPT } from "./timing.ts";

/**
 * Keeps the newest events that this node has applied, for clients that ask for past ones. If there
 * are more than EVENTS_KEPT, each job keeps its newest ones, and no job loses events to one that
 * has more. Events without a job share the room of one job.
 *
 * When a job is removed, its earlier events are dropped, so that another job with this name does
 * not seem to have a past. Only the Docker API keeps its part of them, because it has ids.
 */
export class RecentEvents {
  #events: StateEvent[] = [];
  /** How many of the events each job has. */
  readonly #counts: Map<string | null, number> = new Map();

  add(events: readonly StateEvent[]): void {
    for (const event of events) {
      const { type, job, to } = event;
      if (type === "job" && to === "removed") {
        this.#events = this.#events
          .filter((other) => other.job !== job || other.swarm?.[0] !== undefined)
          .map((other) => (other.job === job ? { ...other, isSwarmOnly: true } : other));
        this.#counts.set(job, this.#events.filter((other) => other.job === job).length);
      }
      this.#events.push(event);
      this.#counts.set(job, (this.#counts.get(job) ?? 0) + 1);
    }
    // Drop old events only now and then, because this copies the whole list.
    if (this.#events.length > EVENTS_KEPT * 1.1) this.#dropOldest();
  }

  #dropOldest(): void {
    const counts = [...this.#counts.values()];
    const share = shareOf(counts, EVENTS_KEPT);
    let excess = counts.reduce((sum, count) => sum + Math.max(0, count - share), 0);
    this.#events = this.#events.filter((event) => {
      if (excess === 0) return true;
      const count = this.#counts.get(event.job) ?? 0;
      if (count <= share) return true;
      this.#counts.set(event.job, count - 1);
      excess -= 1;
      return false;
    });
    // If there are more jobs than EVENTS_KEPT, even one event per job exceeds the limit.
    const oldest = this.#events.splice(0, this.#events.length - EVENTS_KEPT);
    for (const { job } of oldest) this.#counts.delete(job);
  }

  /** The events after the log index `index`, oldest first. */
  since(index: number): readonly StateEvent[] {
    return this.#events.filter((event) => event.index > index);
  }
}

/**
 * The highest cap on each count that keeps their sum within `total`. Counts below the cap leave
 * their unused share to the others.
 */
function shareOf(counts: readonly number[], total: number): number {
  let left = total;
  let share = total;
  for (const [i, count] of counts.toSorted((a, b) => a - b).entries()) {
    share = Math.floor(left / (counts.length - i));
    if (count > share) break;
    left -= count;
  }
  return Math.max(1, share);
}
