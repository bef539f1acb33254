import type { Retention } from "../../storage/lines/line-store.ts";

/** What decides whether a task's saved output may stay. */
export interface Weighed {
  readonly job: string;
  readonly service: string;
  readonly savedAtMs: number;
  /** Oldest first. */
  readonly segments: readonly { readonly bytes: number; readonly lastMs: number }[];
}

/** Each task counts for this much besides its segments. So the number of folders is bounded too. */
export const TASK_BYTES: number = 32 * 1024;

export function bytesOf(outputs: readonly Weighed[]): number {
  let bytes = outputs.length * TASK_BYTES;
  for (const { segments } of outputs) for (const segment of segments) bytes += segment.bytes;
  return bytes;
}

/** The time of the newest line that goes when the first segment is deleted. */
export function oldestMsOf({ segments, savedAtMs }: Weighed): number {
  return segments[0]?.lastMs ?? savedAtMs;
}

/**
 * Returns the output whose first segment must go next, or null if all may stay. Space is taken from
 * the job that uses the most, and there from the service that uses the most. So a job loses nothing
 * while it uses less than an equal share.
 */
export function nextToEvict<Output extends Weighed>(
  outputs: readonly Output[],
  { maxAgeMs, maxBytes }: Retention,
  nowMs: number,
): Output | null {
  const expired = outputs.find((output) => oldestMsOf(output) < nowMs - maxAgeMs);
  if (expired !== undefined) return expired;
  if (bytesOf(outputs) <= maxBytes) return null;
  return largest(largest(outputs, "job"), "service").reduce((a, b) =>
    oldestMsOf(b) < oldestMsOf(a) ? b : a,
  );
}

function largest<Output extends Weighed>(
  outputs: readonly Output[],
  by: "job" | "service",
): Output[] {
  const groups = [...Map.groupBy(outputs, (output) => output[by]).values()];
  const sizes = groups.map(bytesOf);
  return groups[sizes.indexOf(Math.max(...sizes))] ?? [];
}
