import { expect, test } from "vitest";
import { parseText, problemsOf, webFile } from "../../test/fixtures/compose.ts";

test.each([
  ["{}", ["auto", 60_000]],
  ["{rebalance: off, replace_after: 30s}", ["off", 30_000]],
  ["{rebalance: planned, replace_after: 0s}", [undefined, undefined]],
])("the move rules %s of a service win over those of its job", (own, expected) => {
  const ofJob = "x-orch: {rebalance: auto, replace_after: 1m}";
  const outcome = parseText(webFile(`image: a\nx-orch: ${own}`, ofJob));
  const [service] = outcome.kind === "parsed" ? outcome.spec.services : [];
  expect([outcome.kind, service?.rebalance, service?.replaceAfterMs]).toEqual([
    "parsed",
    ...expected,
  ]);
});

test.each(["rebalance: always", "replace_after: soon", "replace_after: -1s"])(
  "%s is refused",
  (rule) => {
    expect(problemsOf(webFile("image: a", `x-orch: {${rule}}`))).toHaveLength(1);
  },
);
