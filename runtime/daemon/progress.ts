import { readFileSync } from "node:fs";

/** Time is counted in ticks, because a stall of the watching process must not count. */
const TICK_MS = 250;
/** A process that computes for this long is caught in a loop. */
const LONGEST_MS = 600_000;

/**
 * Calls `onStall` once if a process has done nothing for `stallMs`, or after 10 minutes in any
 * case. To wait for a processor or a disk counts as work. Returns a function that ends the watch.
 */
export function watchProgress(pid: number, stallMs: number, onStall: () => void): () => void {
  let [totalMs, idleMs, lastTicks] = [0, 0, 0];
  const timer = setInterval(() => {
    const { isBusy, cpuTicks } = activityOf(pid);
    totalMs += TICK_MS;
    // The timers of a process that hangs still use a tick now and then.
    idleMs = isBusy || cpuTicks > lastTicks + 1 ? 0 : idleMs + TICK_MS;
    lastTicks = cpuTicks;
    if (idleMs < stallMs && totalMs < LONGEST_MS) return;
    clearInterval(timer);
    onStall();
  }, TICK_MS);
  return () => clearInterval(timer);
}

/** Without /proc, every process seems idle. */
function activityOf(pid: number): { readonly isBusy: boolean; readonly cpuTicks: number } {
  try {
    const text = readFileSync(`/proc/${pid}/stat`, "latin1");
    const fields = text.slice(text.lastIndexOf(")") + 2).split(" ");
    const isBusy = fields[0] === "R" || fields[0] === "D";
    return { isBusy, cpuTicks: Number(fields[11]) + Number(fields[12]) };
  } catch {
    return { isBusy: false, cpuTicks: 0 };
  }
}
