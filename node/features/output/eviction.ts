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

/** The deletion of a task's first segment, or of the task if it has none. */
export interface Eviction<Output> {
  readonly output: Output;
  readonly bytes: number;
  /** The time of the newest line that goes. */
  readonly lastMs: number;
}

/** What a job or service uses. */
interface Share<Part> {
  bytes: number;
  readonly parts: Part[];
}

/**
 * Returns what must go. Space is taken from the job that uses the most, and there from the service
 * that uses the most. So a job loses nothing while it uses less than an equal share.
 */
export function evictions<Output extends Weighed>(
  outputs: readonly Output[],
  { maxAgeMs, maxBytes }: Retention,
  nowMs: number,
): Eviction<Output>[] {
  const isOld = ({ lastMs }: { lastMs: number }): boolean => lastMs < nowMs - maxAgeMs;
  const beginsOld = ({ segments, savedAtMs }: Weighed): boolean =>
    isOld(segments[0] ?? { lastMs: savedAtMs });
  if (bytesOf(outputs) <= maxBytes && !outputs.some(beginsOld)) return [];
  const all = outputs.flatMap((output) => stepsOf(output));
  const due = all.filter(isOld);
  const young = all.filter((step) => !isOld(step)).toSorted((a, b) => b.lastMs - a.lastMs);
  const jobs = [...Map.groupBy(young, ({ output }) => output.job).values()].map((steps) =>
    shareOf([...Map.groupBy(steps, ({ output }) => output.service).values()].map(shareOf)),
  );
  for (let { bytes } = shareOf(jobs); bytes > maxBytes;) {
    const job = largest(jobs);
    const service = largest(job.parts);
    const step = service.parts.pop();
    if (step === undefined) break;
    due.push(step);
    job.bytes -= step.bytes;
    service.bytes -= step.bytes;
    bytes -= step.bytes;
  }
  return due;
}

function stepsOf<Output extends Weighed>(output: Output): Eviction<Output>[] {
  const { segments, savedAtMs } = output;
  if (segments.length === 0) return [{ output, bytes: TASK_BYTES, lastMs: savedAtMs }];
  // Segments go in their order, even if the clock was set back between them.
  let lastMs = 0;
  return segments.map((segment, index) => {
    lastMs = Math.max(lastMs, segment.lastMs);
    return {
      output,
      bytes: segment.bytes + (index === segments.length - 1 ? TASK_BYTES : 0),
      lastMs,
    };
  });
}

function shareOf<Part extends { readonly bytes: number }>(parts: Part[]): Share<Part> {
  return { bytes: parts.reduce((sum, { bytes }) => sum + bytes, 0), parts };
}

function largest<Part>(shares: readonly Share<Part>[]): Share<Part> {
  return shares.reduce((a, b) => (b.bytes > a.bytes ? b : a));
}
