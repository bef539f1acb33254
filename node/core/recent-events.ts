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

  add(events: readonly StateEvent[]): void {
    for (const event of events) {
      const { type, job, to } = event;
      if (type === "job" && to === "removed") {
        this.#events = this.#events
          .filter((other) => other.job !== job || other.swarm?.[0] !== undefined)
          .map((other) => (other.job === job ? { ...other, isSwarmOnly: true } : other));
      }
      this.#events.push(event);
    }
    // Drop old events only now and then, because this goes through the whole list.
    if (this.#events.length > EVENTS_KEPT * 1.1) this.#events = newestOfEach(this.#events);
  }

  /** The events after the log index `index`, oldest first. */
  since(index: number): readonly StateEvent[] {
    return this.#events.filter((event) => event.index > index);
  }
}

function newestOfEach(events: readonly StateEvent[]): StateEvent[] {
  const counts = new Map<string | null, number>();
  for (const { job } of events) counts.set(job, (counts.get(job) ?? 0) + 1);
  const share = shareOf([...counts.values()], EVENTS_KEPT);
  const kept = events.filter(({ job }) => {
    const left = counts.get(job) ?? 0;
    counts.set(job, left - 1);
    return left <= share;
  });
  // If there are more jobs than EVENTS_KEPT, even one event per job exceeds the limit.
  return kept.slice(-EVENTS_KEPT);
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
