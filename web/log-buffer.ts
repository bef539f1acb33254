import type { LogBatch } from "../contract/page.ts";

export const MAX_LINES = 10_000;

export type Line = LogBatch["lines"][number] & { readonly key: number };

export interface LogBuffer extends Pick<LogBatch, "dropped" | "notes" | "hasEarlier" | "extent"> {
  /** Sorted by time. */
  readonly lines: readonly Line[];
  readonly nextKey: number;
}

export const NO_LOG: LogBuffer = {
  lines: [],
  dropped: 0,
  notes: [],
  hasEarlier: false,
  nextKey: 0,
};

export function withBatch(before: LogBuffer, batch: LogBatch): LogBuffer {
  const { lines, dropped } = batch.isFirst ? NO_LOG : before;
  const fresh = batch.lines.map((line, at) => ({ ...line, key: before.nextKey + at }));
  return {
    lines: [...lines, ...fresh].toSorted(byTime).slice(-MAX_LINES),
    dropped: dropped + batch.dropped,
    notes: batch.notes,
    extent: batch.extent ?? "",
    hasEarlier:
      batch.hasEarlier ||
      lines.length + fresh.length > MAX_LINES ||
      (!batch.isFirst && before.hasEarlier),
    nextKey: before.nextKey + fresh.length,
  };
}

function byTime(a: Line, b: Line): number {
  return a.time < b.time ? -1 : Number(a.time > b.time);
}
