import { Cron } from "croner";

interface Timing {
  readonly cron: string;
  readonly timeZone: string;
}

/**
 * Returns the first date after `afterDateMs` at which a schedule is due, in milliseconds since
 * 1970. Returns null if there is none, or if this machine does not understand the schedule.
 */
export function nextDate({ cron, timeZone }: Timing, afterDateMs: number): number | null {
  // The library reads a text with a colon as a single date.
  if (cron.includes(":")) return null;
  try {
    const pattern = new Cron(cron, { timezone: timeZone, sloppyRanges: true });
    return pattern.nextRun(new Date(afterDateMs))?.getTime() ?? null;
  } catch {
    return null;
  }
}

/** Returns what is wrong with a schedule, or null if it is valid. */
export function timingProblem({ cron, timeZone }: Timing): string | null {
  if (nextDate({ cron: "@daily", timeZone }, 0) === null)
    return `${JSON.stringify(timeZone)} is not a time zone, such as Europe/Berlin`;
  return nextDate({ cron, timeZone }, 0) === null
    ? `${JSON.stringify(cron)} is not a cron expression that is ever due`
    : null;
}
