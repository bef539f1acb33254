import { parseDurationMs } from "../lib/duration.ts";

/**
 * Parses the value of a flag: a duration such as `1h30m`, or a number of seconds. Returns null if
 * the value is not valid.
 */
export function parseFlagDurationMs(text: string): number | null {
  return parseDurationMs(/^[\d.]+$/.test(text) ? `${text}s` : text);
}

/** Returns the parameter `since` for a request that is sent now. */
export type Since = () => string;

/**
 * Parses the value of `--since`: a duration or an ISO 8601 time. Returns null if it is not valid. A
 * duration is not converted to a time here, because this machine's clock may be wrong. Instead the
 * elapsed time is added to it, so that a retry asks for the same starting point.
 */
export function parseSince(text: string): Since | null {
  const durationMs = parseFlagDurationMs(text);
  if (durationMs !== null) {
    const beganMs = performance.now() - durationMs;
    return () => `${((performance.now() - beganMs) / 1_000).toFixed(3)}s`;
  }
  const timeMs = /^\d{4}-\d{2}-\d{2}/.test(text) ? Date.parse(text) : NaN;
  return Number.isNaN(timeMs) ? null : () => new Date(timeMs).toISOString();
}

/** Formats an age in one unit: `59s`, `3m`, `26h`, `4d`. Ages of up to two days are in hours. */
export function formatAge(ageMs: number): string {
  const seconds = Math.max(0, Math.floor(ageMs / 1_000));
  if (seconds < 60) return `${seconds}s`;
  if (seconds < 3_600) return `${Math.floor(seconds / 60)}m`;
  if (seconds < 2 * 86_400) return `${Math.floor(seconds / 3_600)}h`;
  return `${Math.floor(seconds / 86_400)}d`;
}
