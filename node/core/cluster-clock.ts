import type { Millis } from "../../lib/millis.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { Envelope } from "../../state/command.ts";

/**
 * The longest cluster downtime that the clock accepts as real. A longer gap means that the date was
 * wrong before or is wrong now.
 */
const OFF_MS = 365 * 86_400_000;
/** Smaller differences between the date and the cluster's date are not corrected. */
const DATE_PRECISION_MS = 1_000;

type ClockState = Pick<ClusterState, "timeMs" | "dateOffsetMs">;
type Stamp = Pick<Envelope, "timeMs" | "dateOffsetMs">;

/**
 * This node's copy of the cluster clock, by which the replicated state counts time. The manager
 * tells the time to all nodes, and the next manager continues from there with its own steady clock.
 * So the cluster clock never goes back, and no correction of a machine's date makes it jump.
 *
 * What people see is the cluster's date: the time of the cluster clock plus `dateOffsetMs`, with
 * which managers follow the date of their machines.
 */
export class ClusterClock {
  /** By how much the cluster clock is ahead of this node's own clock. */
  #leadMs = 0;
  /** Whether this process has received the time from a manager, or is the manager itself. */
  #isSet = false;
  /** The offset from the cluster clock to the cluster's date. */
  #dateOffsetMs = 0;
  /**
   * By how much the machine's date is ahead of this node's own clock. Null: the machine does not
   * know the date.
   */
  #dateLeadMs: number | null = 0;

  /** The times of the last entry that this node has proposed as the manager. */
  #proposed: ClockState | null = null;

  /** Converts a time of this node's own clock to the cluster clock. */
  at(ownMs: Millis): Millis {
    return ownMs + this.#leadMs;
  }

  get dateOffsetMs(): number {
    return this.#dateOffsetMs;
  }

  /** Call this when the machine's date was set. See the input `date-set`. */
  dateSet(leadMs: number | null): void {
    this.#dateLeadMs = leadMs;
  }

  /** Call this when the manager has told the time of the cluster clock. */
  told({ timeMs, dateOffsetMs }: ClockState, now: Millis): void {
    this.#leadMs = timeMs - now;
    this.#dateOffsetMs = dateOffsetMs;
    this.#isSet = true;
  }

  /** Call this when the state has changed. The clock never falls behind the state. */
  applied(state: ClockState, now: Millis): void {
    this.#dateOffsetMs = state.dateOffsetMs;
    if (this.#isSet) this.#leadMs = Math.max(this.#leadMs, state.timeMs - now);
    else this.#leadMs = state.timeMs + this.#offMs(state, now) - now;
  }

  /**
   * Call this when this node has become the manager. From now on, the clock follows only the node's
   * own clock.
   */
  manage(): void {
    this.#isSet = true;
    this.#proposed = null;
  }

  /**
   * How long the cluster was switched off after the last command. Until a manager sends the time,
   * this can only be derived from the date.
   */
  #offMs({ timeMs, dateOffsetMs }: ClockState, now: Millis): number {
    if (this.#dateLeadMs === null) return 0;
    const offMs = now + this.#dateLeadMs - (timeMs + dateOffsetMs);
    return offMs > 0 && offMs < OFF_MS ? offMs : 0;
  }

  /**
   * Returns the times for the manager's next log entry. If the cluster's date is behind, it is
   * corrected at once. If it is ahead, it runs at half speed until it is right, so that it never
   * goes back.
   */
  stamp(state: ClockState, now: Millis): Stamp {
    const last = this.#lastEntry(state);
    const timeMs = this.at(now);
    if (this.#dateLeadMs === null) return { timeMs };
    const rightMs = now + this.#dateLeadMs - timeMs;
    if (Math.abs(rightMs - last.dateOffsetMs) < DATE_PRECISION_MS) return { timeMs };
    const slowestMs = last.dateOffsetMs - Math.floor((timeMs - last.timeMs) / 2);
    return { timeMs, dateOffsetMs: Math.max(rightMs, slowestMs) };
  }

  /** Call this when the manager has proposed an entry with these times. */
  proposed({ timeMs, dateOffsetMs }: Stamp, state: ClockState): void {
    const last = this.#lastEntry(state);
    this.#proposed = { timeMs, dateOffsetMs: dateOffsetMs ?? last.dateOffsetMs };
  }

  /** The times of the last entry, even if it is not applied yet. */
  #lastEntry(state: ClockState): ClockState {
    return this.#proposed !== null && this.#proposed.timeMs >= state.timeMs
      ? this.#proposed
      : state;
  }
}
