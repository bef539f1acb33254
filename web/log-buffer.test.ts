import { expect, test } from "vitest";
import type { LogBatch } from "../contract/page.ts";
import { MAX_LINES, NO_LOG, withBatch } from "./log-buffer.ts";

function batch(times: readonly number[], over: Partial<LogBatch> = {}): LogBatch {
  const lines = times.map((ms) => ({
    slot: "a.b.1",
    stream: "stdout" as const,
    time: new Date(ms).toISOString(),
    text: String(ms),
  }));
  return { isFirst: false, lines, dropped: 0, notes: [], hasEarlier: false, ...over };
}

test("late lines take their place by time, and a first batch replaces all", () => {
  const merged = [batch([1, 4], { dropped: 2 }), batch([2, 5])].reduce(withBatch, NO_LOG);
  expect(merged.lines.map(({ text }) => text)).toEqual(["1", "2", "4", "5"]);
  expect(withBatch(merged, batch([4], { isFirst: true }))).toMatchObject({
    lines: [{ text: "4" }],
    dropped: 0,
  });
});

test("only the newest lines stay", () => {
  const { lines } = withBatch(NO_LOG, batch(Array.from({ length: MAX_LINES + 5 }, (_, n) => n)));
  expect([lines.length, lines[0]?.text]).toEqual([MAX_LINES, "5"]);
});
