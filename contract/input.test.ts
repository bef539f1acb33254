import { expect, test } from "vitest";
import { momentMs } from "../lib/moment.ts";
import {
  parseEventId,
  parseEventsFrom,
  parseMoment,
  parseTimeoutMs,
  parseVersion,
} from "./input.ts";

import * as fc from "fast-check";

test.each([
  ["10m", { kind: "ago", ms: 600_000 }],
  ["1760000000000", { kind: "at", ms: 1_760_000_000_000 }],
  ["2026-02-03T04:05:06Z", { kind: "at", ms: Date.UTC(2026, 1, 3, 4, 5, 6) }],
  ["2026-02-03T04:05:06.5+02:00", { kind: "at", ms: Date.UTC(2026, 1, 3, 2, 5, 6, 500) }],
  ["2026-02-30T00:00:00Z", null],
  ["2026-02-03", null],
  ["yesterday", null],
  ["", null],
])("%j is parsed as a moment, or refused", (text, expected) => {
  expect(parseMoment(text)).toEqual(expected);
});

test("a time is never before the epoch", () => {
  expect(momentMs({ kind: "ago", ms: 600_000 }, 1_000_000)).toBe(400_000);
  expect(momentMs({ kind: "ago", ms: 600_000 }, 1)).toBe(0);
});

test.each([
  ["57", { index: 57, seen: 1 }],
  ["57.3", { index: 57, seen: 3 }],
  ["0", { index: 0, seen: 1 }],
  ["57.0", null],
  ["57.", null],
  ["-1", null],
  ["x", null],
])("%j is parsed as an event id, or refused", (text, expected) => {
  expect(parseEventId(text)).toEqual(expected);
});

test("events begin after an index or at a time", () => {
  expect(parseEventsFrom("12")).toEqual({ kind: "after", index: 12 });
  expect(parseEventsFrom("10m")).toEqual({ kind: "since", moment: { kind: "ago", ms: 600_000 } });
  expect(parseEventsFrom("soon")).toBeNull();
});

test.each([
  ["1", 1],
  ["15000", 15_000],
  ["30s", 30_000],
  ["10m", 600_000],
  ["600001", null],
  ["11m", null],
  ["0", null],
  ["0s", null],
  ["-5", null],
])("%j is parsed as a timeout, or refused", (text, expected) => {
  expect(parseTimeoutMs(text)).toBe(expected);
});

test.each([
  ["7", 7],
  ['"7"', 7],
  ["0", 0],
  ['"7', null],
  ['W/"7"', null],
  ["*", null],
  ["1e3", null],
])("%j is parsed as a version, or refused", (text, expected) => {
  expect(parseVersion(text)).toBe(expected);
});

test("for every text, a parser returns a safe number or null", async () => {
  await fc.assert(
    fc.property(
      fc.oneof(
        fc.string(),
        fc.stringMatching(/^[0-9.dhms":TZ+-]{0,40}$/),
        fc.string({ minLength: 10_000, maxLength: 20_000 }),
      ),
      (text) => {
        const numbers = [
          parseTimeoutMs(text),
          parseVersion(text),
          parseEventId(text)?.index ?? null,
          parseMoment(text)?.ms ?? null,
        ];
        const wrong = numbers.filter((number) => number !== null && !isCount(number));
        expect(wrong).toEqual([]);
      },
    ),
  );
});

function isCount(number: number): boolean {
  return Number.isSafeInteger(number) && number >= 0;
}
