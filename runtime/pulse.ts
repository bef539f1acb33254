/*
 * One timer for the periodic work of a process. Waking the process costs more than most of that
 * work, and separate timers would each wake it.
 */

const PULSE_MS = 100;

interface Follower {
  readonly pulses: number;
  readonly work: () => void;
}

const followers: Set<Follower> = new Set();
let timer: NodeJS.Timeout | undefined;
let count = 0;

/**
 * Calls `work` every `periodMs`, first after at most that time. Returns a function that ends the
 * calls. They do not keep the process alive. Only multiples of 100 ms share the timer.
 */
export function every(periodMs: number, work: () => void): () => void {
  if (periodMs % PULSE_MS !== 0) {
    const own = setInterval(work, periodMs).unref();
    return () => clearInterval(own);
  }
  const follower = { pulses: periodMs / PULSE_MS, work };
  if (followers.size === 0) timer = setInterval(pulse, PULSE_MS).unref();
  followers.add(follower);
  return () => {
    if (followers.delete(follower) && followers.size === 0) clearInterval(timer);
  };
}

function pulse(): void {
  count += 1;
  for (const { pulses, work } of followers) if (count % pulses === 0) work();
}
