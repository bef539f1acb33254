import { present } from "../../lib/assert.ts";
import type { Prng } from "../../lib/prng.ts";
import type { LeaseGuard } from "../../runtime/worker/lease.ts";
import type { EventQueue } from "./event-queue.ts";
import type { SimWorld } from "./world.ts";

const HOUR_MS = 3_600_000;
/** How far a node's clock is behind if the machine's date was unknown when the process started. */
const NO_DATE_MS = -3 * 365 * 24 * HOUR_MS;

/** The clocks of a simulated machine. Only its steady clock never jumps. */
export class SimClocks {
  /** By how many thousandths all clocks run fast; negative if they run slow. */
  readonly driftPerMille: number;
  readonly #queue: EventQueue;
  readonly #startMs: number;
  /** How far the machine's date is ahead of the steady clock; null if it is not known. */
  #dateMs: number | null = 0;
  /** How far the clock of the node's process is ahead of the steady clock. */
  #processMs = 0;
  /** How far the engine's clock is ahead of the steady clock. */
  #engineMs = 0;

  constructor(queue: EventQueue, prng: Prng, mostDriftPerMille: number) {
    this.#queue = queue;
    this.driftPerMille =
      mostDriftPerMille === 0 ? 0 : prng.between(-mostDriftPerMille, mostDriftPerMille);
    this.#startMs = prng.below(2_000);
  }

  steady(): number {
    const t = this.#queue.nowMs;
    return Math.floor(t + this.#startMs + ((t % 100_000_000) * this.driftPerMille) / 1000);
  }

  /** The clock of the node's process. It begins with the machine's date and then never jumps. */
  process(): number {
    return this.steady() + this.#processMs;
  }

  engine(): number {
    return this.steady() + this.#engineMs;
  }

  /**
   * Converts the times of a lease to the steady clock. The watchdog is another process, so it does
   * not use the clock of the node's process.
   */
  steadyGuard({ untilMs, tasks }: LeaseGuard): LeaseGuard {
    const steady = (ms: number): number => (ms === 0 ? 0 : ms - this.#processMs);
    return {
      untilMs: steady(untilMs),
      tasks: tasks.map((leased) => ({ ...leased, untilMs: steady(leased.untilMs) })),
    };
  }

  /** Converts a time from the steady clock to the process's clock. 0 means "no time". */
  toProcess(steadyMs: number): number {
    return steadyMs === 0 ? 0 : steadyMs + this.#processMs;
  }

  processBegins(): void {
    this.#processMs = this.#dateMs ?? NO_DATE_MS;
  }

  /** How far the machine's date is ahead of the process's clock. See the input `date-set`. */
  get dateLeadMs(): number | null {
    return this.#dateMs === null ? null : this.#dateMs - this.#processMs;
  }

  setDate(aheadMs: number | null): void {
    this.#dateMs = aheadMs;
  }

  setEngine(aheadMs: number): void {
    this.#engineMs = aheadMs;
  }
}

/** Sets the clocks of machines and engines while everything runs. */
export class ClockFaults {
  readonly #world: SimWorld;
  readonly #prng: Prng;

  constructor(world: SimWorld, prng: Prng) {
    this.#world = world;
    this.#prng = prng;
  }

  begin(): void {
    const { clockJumpEveryMs } = this.#world.options;
    if (clockJumpEveryMs === null) return;
    this.#world.queue.after(this.#prng.between(1, 2 * clockJumpEveryMs), () => {
      if (!this.#world.faultsOn) return;
      this.#jump(present(this.#prng.pick([...this.#world.hosts.values()]), "there is a host"));
      this.begin();
    });
  }

  #jump(host: ReturnType<SimWorld["running"]>[number]): void {
    const aheadMs = this.#prng.pick([0, HOUR_MS, -HOUR_MS, 5_000, -5_000, 30 * HOUR_MS]);
    if (this.#prng.chance(400)) {
      this.#world.count("engine clock set");
      host.clocks.setEngine(aheadMs + this.#prng.below(1_000));
    } else {
      this.#world.count("date set");
      host.setDate(this.#prng.chance(150) ? null : aheadMs + this.#prng.below(1_000));
    }
  }
}
