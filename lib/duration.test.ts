import * as fc from "fast-check";
import { expect, test } from "vitest";
import { parseDurationMs } from "./duration.ts";

test.each([
  ["500ms", 500],
  ["0s", 0],
  ["1.5s", 1_500],
  ["1.1m", 66_000],
  ["10m", 600_000],
  ["1h30m", 5_400_000],
  ["2d", 172_800_000],
  ["1us", 1],
  ["1500µs", 2],
])("%j is %d ms", (text, durationMs) => {
  expect(parseDurationMs(text)).toBe(durationMs);
});

test.each([
  "",
  "10",
  "m10",
  "10 m",
  "-1m",
  "1m-",
  "1e9s",
  "9999999999s",
  "999999999d",
  "1s".repeat(33),
])("%j is not a duration", (text) => {
  expect(parseDurationMs(text)).toBeNull();
});

test("the result is a safe integer or null, whatever the text is", async () => {
  const digits = fc.stringMatching(/^([0-9]{1,9}(\.[0-9]{1,9})?(ms|s|m|h|d)){1,6}$/);
  await fc.assert(
    fc.property(fc.oneof(digits, fc.string()), (text) => {
      const durationMs = parseDurationMs(text);
      expect(durationMs === null || Number.isSafeInteger(durationMs)).toBe(true);
    }),
  );
});
