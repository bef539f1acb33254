import type { Millis } from "../../../lib/millis.ts";
import { isoTime } from "../../../lib/time.ts";

/** Any object with the offset from the cluster clock to the date, such as the replicated state. */
export interface ClusterDate {
  readonly dateOffsetMs: number;
}

/** Formats a time of the replicated state as a date, such as 2026-01-02T03:04:05.678Z. */
export function dateOf(timeMs: Millis, { dateOffsetMs }: ClusterDate): string {
  return isoTime(timeMs + dateOffsetMs);
}

export function dateOrNull(timeMs: Millis | null, source: ClusterDate): string | null {
  return timeMs === null ? null : dateOf(timeMs, source);
}
