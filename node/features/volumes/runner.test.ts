import { expect, test } from "vitest";
import { fault, OrchError } from "../../../lib/errors.ts";
import { failureOf } from "./runner.ts";

const nested = (depth: number): unknown => JSON.parse("[".repeat(depth) + "]".repeat(depth));

test.each([
  ["ordinary details", { failedOn: "two", part: "db" }, { failedOn: "two", part: "db" }],
  ["a long name", { failedOn: "x".repeat(9_000_000) }, { failedOn: `${"x".repeat(600)}…` }],
  ["a name that is no text", { failedOn: nested(250) }, { failedOn: "one" }],
  ["deep details", { part: nested(250) }, { failedOn: "one" }],
])("a source's failure with %s fits into this node's heartbeat", (_what, details, kept) => {
  const error = new OrchError(fault("conflict", "No", "", details));
  expect(failureOf(error, "one").details).toEqual(kept);
});
