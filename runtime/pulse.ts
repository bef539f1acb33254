/*
 * One timer for the periodic work of a process. Waking the process costs more than most of that
 * work, and separate timers would each wake it.
 */

const PULSE_MS = 100;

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
    if (nowMs - follower.calledAtMs < follower.periodMs - PULSE_MS / 2) continue;
    follower.calledAtMs = nowMs;
    follower.work();
  }
}
