import type { Millis } from "./millis.ts";

/**
 * A time as users write it: relative (`ms` milliseconds ago) or absolute (the date `ms`). Clocks
 * differ, so a relative time may be converted to a date only by the program whose clock it refers
 * to.
 */
export type Moment =
  | { readonly kind: "ago"; readonly ms: number }
  | { readonly kind: "at"; readonly ms: Millis };

/** Converts a moment to epoch milliseconds, at least 0. `nowMs`: the date by the same clock. */
export function momentMs(moment: Moment, nowMs: Millis): Millis {
  return Math.max(0, moment.kind === "ago" ? nowMs - moment.ms : moment.ms);
}

/** The same moment, as it must be written `passedMs` later. */
export function laterMoment(moment: Moment, passedMs: number): Moment {
  return moment.kind === "ago" ? { kind: "ago", ms: moment.ms + passedMs } : moment;
}
