import { uptime } from "node:os";
import { performance } from "node:perf_hooks";
import { assert } from "../lib/assert.ts";
import type { Millis } from "../lib/millis.ts";

/** The machine's clocks, in milliseconds. `makeClock` combines them into the node's clock. */
export interface ClockSources {
  /** This clock never runs backwards, but it stops while the machine is suspended. */
  readonly monotonicMs: () => number;
  /** This clock can be set forwards or backwards at any time. Reading it is cheap. */
  readonly wallMs: () => number;
  /**
   * The time since the machine started, including the time it was suspended. Reading it is slow.
   */
  readonly uptimeMs: () => number;
}

/**
 * Two clocks may differ by this much without a suspend, because they are not read at the same
 * instant.
 */
const NOISE_MS = 250;

/**
 * A machine that has lost the date may show a date far in the past, such as 1970, or far in the
 * future. Dates outside these bounds are ignored until the machine corrects its clock.
 */
const EARLIEST_MS = Date.UTC(2020, 0, 1);
const LATEST_MS = Date.UTC(2070, 0, 1);

function isCredible(dateMs: Millis): boolean {
  return dateMs >= EARLIEST_MS && dateMs < LATEST_MS;
}

/**
 * Makes a clock of epoch milliseconds that never runs backwards, even if the machine's clock is set
 * back. It includes the time for which the machine was suspended, because leases expire during that
 * time too. To stay cheap, it reads the uptime only when the wall clock and the monotonic clock
 * have moved apart. If the machine's date is not credible, the clock begins at EARLIEST_MS.
 */
export function makeClock({ monotonicMs, wallMs, uptimeMs }: ClockSources): () => Millis {
  const dateMs = wallMs();
  const originMs = Math.floor((isCredible(dateMs) ? dateMs : EARLIEST_MS) - monotonicMs());
  const awakeMs = uptimeMs() - monotonicMs();
  let skewMs = wallMs() - monotonicMs();
  let asleepMs = 0;
  let latestMs = 0;
  return () => {
    const monotonic = monotonicMs();
    const skew = wallMs() - monotonic;
    if (Math.abs(skew - skewMs) > NOISE_MS) {
      skewMs = skew;
      const slept = Math.floor(uptimeMs() - monotonic - awakeMs);
      if (slept > asleepMs + NOISE_MS) asleepMs = slept;
    }
    const now = originMs + Math.floor(monotonic) + asleepMs;
    assert(now >= latestMs, "a monotonic clock does not run backwards");
    latestMs = now;
    return now;
  };
}

/**
 * Milliseconds since the machine started, including the time it was suspended. All processes of the
 * machine read the same value.
 */
export function machineUptimeMs(): number {
  return Math.floor(uptime() * 1000);
}

/**
 * The node's own clock in epoch milliseconds. It begins at the machine's date, and never runs
 * backwards or jumps. So it measures elapsed time, but may drift away from the date.
 */
export const epochMs: () => Millis = makeClock({
  monotonicMs: () => performance.now(),
  wallMs: () => Date.now(),
  uptimeMs: machineUptimeMs,
});

/** The machine's date in epoch milliseconds, or null if it is not credible. */
export function machineDateMs(): Millis | null {
  const dateMs = Date.now();
  return isCredible(dateMs) ? dateMs : null;
}
