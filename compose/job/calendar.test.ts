import { expect, test } from "vitest";
import { nextDate, timingProblem } from "./calendar.ts";

const BERLIN = "Europe/Berlin";

test.each([
  ["30 2 * * *", BERLIN, "2026-03-28T00:00", "03-28T01:30 03-29T01:00 03-30T00:30"],
  ["30 2 * * *", BERLIN, "2026-10-24T00:00", "10-24T00:30 10-25T00:30 10-26T01:30"],
  ["0 * * * *", BERLIN, "2026-03-28T23:30", "03-29T00:00 03-29T01:00 03-29T02:00"],
  ["0 * * * *", BERLIN, "2026-10-24T23:30", "10-25T00:00 10-25T01:00 10-25T02:00"],
  ["30 1 * * *", "America/New_York", "2026-11-01T00:00", "11-01T05:30 11-02T06:30 11-03T06:30"],
  ["@daily", "Asia/Kolkata", "2026-01-01T00:00", "01-01T18:30 01-02T18:30 01-03T18:30"],
  ["0 0 13 * MON", "UTC", "2026-01-06T00:00", "01-12T00:00 01-13T00:00 01-19T00:00"],
])("%s in %s after %s", (cron, timeZone, after, expected) => {
  let dateMs = Date.parse(`${after}Z`);
  const dates = Array.from({ length: 3 }, () => {
    dateMs = nextDate({ cron, timeZone }, dateMs) ?? 0;
    return new Date(dateMs).toISOString().slice(5, 16);
  });
  expect(dates.join(" ")).toBe(expected);
});

test("the next date is never in the past while the clocks change", () => {
  for (const start of ["2026-10-24T23:00Z", "2026-03-28T23:00Z"]) {
    for (const cron of ["30 2 * * *", "*/20 * * * *", "* 2 * * *"]) {
      for (let minutes = 0; minutes < 240; minutes += 13) {
        const afterMs = Date.parse(start) + minutes * 60_000;
        expect(nextDate({ cron, timeZone: BERLIN }, afterMs)).toBeGreaterThan(afterMs);
      }
    }
  }
});

test.each(["", "* *", "61 * * * *", "0 0 30 2 *", "@reboot", "2030-01-01T00:00:00"])(
  "%j is refused",
  (cron) => {
    expect(timingProblem({ cron, timeZone: "UTC" })).toContain("is not a cron expression");
  },
);
