import { expect, test } from "vitest";
import { backoffMs } from "./backoff.ts";

test("the wait doubles up to its limit, and stays there without overflow", () => {
  const waitsMs = [0, 1, 5, 6, 32, 1e9].map((times) => backoffMs(1_000, times, 60_000));
  expect(waitsMs).toEqual([1_000, 2_000, 32_000, 60_000, 60_000, 60_000]);
});

test("the limit also holds for the first wait", () => {
  expect(backoffMs(500, 0, 100)).toBe(100);
});
