import { expect, onTestFinished, test, vi } from "vitest";
import { every } from "./pulse.ts";

test("periodic work shares one timer, which ends with the last of it", () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const calls = { 100: 0, 500: 0, 30: 0 };
  const stops = [100, 500, 30].map((ms) => every(ms, () => (calls[ms] += 1)));
  expect(vi.getTimerCount()).toBe(2);
  vi.advanceTimersByTime(3_000);
  expect(calls).toEqual({ 100: 30, 500: 6, 30: 100 });
  stops[0]();
  stops[0]();
  vi.advanceTimersByTime(3_000);
  expect(calls).toEqual({ 100: 30, 500: 12, 30: 200 });
  for (const stop of stops) stop();
  expect(vi.getTimerCount()).toBe(0);
});
