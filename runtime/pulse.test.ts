import { expect, onTestFinished, test, vi } from "vitest";
import { every } from "./pulse.ts";

test("periodic work shares one timer, which ends with the last of it", () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const calls = { 100: 0, 500: 0, 30: 0 };
  const count = (ms: 100 | 500 | 30) => every(ms, () => (calls[ms] += 1));
  const stops = [count(100), count(500), count(30)] as const;
  expect(vi.getTimerCount()).toBe(2);
  vi.advanceTimersByTime(3_000);
  expect(calls).toEqual({ 100: 30, 500: 6, 30: 100 });
  stops[0]();
  stops[0]();
  vi.advanceTimersByTime(3_000);
  expect(calls).toEqual({ 100: 30, 500: 12, 30: 200 });
  // The process stalls, so the next pulse finds all work overdue.
  vi.spyOn(performance, "now").mockReturnValue(performance.now() + 1_000);
  vi.advanceTimersByTime(100);
  expect(calls[500]).toBe(13);
  for (const stop of stops) stop();
  expect(vi.getTimerCount()).toBe(0);
});
