import { expect, test } from "vitest";
import { parseText, problemsOf, webFile } from "../../test/fixtures/compose.ts";

const fileWith = (active: string): string => webFile(`image: a\nx-orch: {active: ${active}}`);

test.each([
  ["is-primary -q", [["CMD-SHELL", "is-primary -q"], 1_000, 5_000]],
  ["[CMD, is-primary]", [["CMD", "is-primary"], 1_000, 5_000]],
  ["{test: ask, interval: 3s, timeout: 2s}", [["CMD-SHELL", "ask"], 3_000, 2_000]],
])("the active check %s", (active, expected) => {
  const outcome = parseText(fileWith(active));
  const [service] = outcome.kind === "parsed" ? outcome.spec.services : [];
  expect(Object.values(service?.active ?? {})).toEqual(expected);
});

test.each([
  "true",
  "''",
  "[NONE]",
  "[is-primary]",
  "{interval: 1s}",
  "{test: ask, interval: 1ms}",
  "{test: ask, retries: 3}",
  "ask, type: batch",
])("the active check %s is refused", (active) => {
  expect(problemsOf(fileWith(active))).toHaveLength(1);
});
