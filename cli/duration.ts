import { parseDurationMs } from "../lib/duration.ts";
import { laterMoment, type Moment, momentMs } from "../lib/moment.ts";
import { usageError } from "./errors.ts";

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
 * Parses a duration or an ISO 8601 time. Returns null if it is not valid. A duration is not
 * converted to a time here, because this machine's clock may be wrong.
 */
export function parseFlagMoment(text: string): Moment | null {
  const durationMs = parseFlagDurationMs(text);
  if (durationMs !== null) return { kind: "ago", ms: durationMs };
  const timeMs = /^\d{4}-\d{2}-\d{2}/.test(text) ? Date.parse(text) : NaN;
  return Number.isNaN(timeMs) ? null : { kind: "at", ms: timeMs };
}

/** Writes a moment as the API takes it. */
export function momentText({ kind, ms }: Moment): string {
  return kind === "ago" ? `${(ms / 1_000).toFixed(3)}s` : new Date(ms).toISOString();
}

/** Parses the value of `--since`, so that a retry asks for the same starting point. */
export function parseSince(text: string): Since | null {
  const moment = parseFlagMoment(text);
  const beganMs = performance.now();
  return moment && (() => momentText(laterMoment(moment, performance.now() - beganMs)));
}

/** Formats an age in one unit: `59s`, `3m`, `26h`, `4d`. Ages of up to two days are in hours. */
export function formatAge(ageMs: number): string {
  const seconds = Math.max(0, Math.floor(ageMs / 1_000));
  if (seconds < 60) return `${seconds}s`;
  if (seconds < 3_600) return `${Math.floor(seconds / 60)}m`;
  if (seconds < 2 * 86_400) return `${Math.floor(seconds / 3_600)}h`;
  return `${Math.floor(seconds / 86_400)}d`;
}

/** Throws a usage error if the range is empty. A time and a duration may come from two clocks. */
export function requireRange(since: Moment | null, until: Moment | null): void {
  if (since === null || until?.kind !== since.kind || momentMs(until, 0) > momentMs(since, 0))
    return;
  const hint = "For the hour before last, use --since 2h --until 1h.";
  throw usageError("--until is not after --since", hint);
}
