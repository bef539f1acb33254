import { expect, test } from "vitest";
import { clockTrouble, troubleOf } from "./trouble.ts";

const NOW = Date.UTC(2030, 0, 10);
const date = (laterMs: number): string => new Date(NOW + laterMs).toUTCString();
const error = (type: string, detail = ""): object => ({ type: `urn:acme:error:${type}`, detail });

test.each([
  [429, error("rateLimited"), { "retry-after": "90" }, "limited", 90_000],
  [429, error("rateLimited"), {}, "limited", 3_600_000],
  [429, "", { "retry-after": "9".repeat(30) }, "limited", 7 * 86_400_000],
  [503, "", { "retry-after": date(-5_000), date: date(-65_000) }, "limited", 60_000],
  [503, "<html>", { "retry-after": "soon" }, "passing", -NOW],
  [403, "<html>", {}, "passing", -NOW],
  [400, error("accountDoesNotExist"), {}, "passing", -NOW],
  [400, error("rejectedIdentifier"), {}, "refused", -NOW],
])("status %i with %j and %j is %s", (status, data, headers, kind, waitMs) => {
  expect(troubleOf({ status, data, headers }, NOW)).toMatchObject({ kind, untilMs: NOW + waitMs });
});

test("the authority's text is plain and short", () => {
  const data = error("caa", `\u001B[2Ja\nb${"c".repeat(9_000)}`);
  const { message } = troubleOf({ status: 403, data, headers: {} }, NOW);
  expect(message).toMatch(/^The authority refuses: a bc{397}…$/);
});

const clockMessage = (hours: number): string | undefined =>
  clockTrouble({ status: 200, data: "", headers: { date: date(hours * 3_600_000) } }, NOW)?.message;

test("a date that differs by more than a day is named", () => {
  expect(clockMessage(23)).toBeUndefined();
  expect(clockMessage(-25)).toContain("The manager's date is 2030-01-10");
});
