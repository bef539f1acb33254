/*
 * One timer for the periodic work of a process. Waking the process costs more than most of that
 * work, and separate timers would each wake it.
 */

const PULSE_MS = 100;
/** Work runs at the nearest pulse, so up to this much before its time. */
export const PULSE_EARLY_MS: number = PULSE_MS / 2;
/** A shorter wait would change too much if it were rounded to a pulse. */
const SHORTEST_WAIT_MS = 500;

interface Follower {
  readonly periodMs: number;
  readonly work: () => void;
  calledAtMs: number;
}

const followers: Set<Follower> = new Set();
let timer: NodeJS.Timeout | undefined;

/**
 * Calls `work` every `periodMs`, and returns a function that ends the calls. They do not keep the
 * process alive. Only multiples of 100 ms share the timer.
 */
export function every(periodMs: number, work: () => void): () => void {
  if (periodMs % PULSE_MS !== 0) {
    const own = setInterval(work, periodMs).unref();
    return () => clearInterval(own);
  }
  return follow(periodMs, work);
}

/**
 * Calls `work` once, at the pulse that is nearest to `delayMs`. Returns a function that cancels
 * this. The call may come PULSE_EARLY_MS early, and does not keep the process alive.
 */
export function onPulse(delayMs: number, work: () => void): () => void {
  if (delayMs < SHORTEST_WAIT_MS) {
    const own = setTimeout(work, delayMs).unref();
    return () => clearTimeout(own);
  }
  const stop = follow(delayMs, () => {
    stop();
    work();
  });
  return stop;
}

/** The wait of a background loop: until `onPulse` calls, or until `signal` aborts. */
export function rest(delayMs: number, signal: AbortSignal): Promise<void> {
  if (signal.aborted) return Promise.resolve();
  return new Promise((resolve) => {
    const end = (): void => {
      cancel();
      signal.removeEventListener("abort", end);
      resolve();
    };
    const cancel = onPulse(delayMs, end);
    signal.addEventListener("abort", end);
  });
}

function follow(periodMs: number, work: () => void): () => void {
  const follower = { periodMs, work, calledAtMs: performance.now() };
  if (followers.size === 0) timer = setInterval(pulse, PULSE_MS).unref();
  followers.add(follower);
  return () => {
    if (followers.delete(follower) && followers.size === 0) clearInterval(timer);
  };
}

/** Goes by the clock and not by a count, because pulses come late in a busy process. */
function pulse(): void {
  const nowMs = performance.now();
  for (const follower of followers) {
    if (nowMs - follower.calledAtMs < follower.periodMs - PULSE_EARLY_MS) continue;
    follower.calledAtMs = nowMs;
    follower.work();
  }
}
