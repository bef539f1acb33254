import { expect, test } from "vitest";
import { drawSickOptions } from "./calm.ts";
import { run } from "./run.ts";

test.for([
  ["the complaints come before the report of its good link", 1_528_855_402],
  ["only one end watches its good link", 1_528_855_421],
  ["all links lose packets, and one looks fine by luck", 1_528_855_630],
  ["it is away twice, because it restarts", 1_066_525_550],
] as const)("no node is blamed if %s", { timeout: 120_000 }, ([, seed]) => {
  expect(run(drawSickOptions(seed), () => {}).problem).toBeNull();
});

test.for([
  ["its observers are not those that it observes", 365_450_997],
  ["its link is the longest of two observers", 1_723_251_064],
] as const)("a node with one-way loss is treated if %s", { timeout: 120_000 }, ([, seed]) => {
  expect(run(drawSickOptions(seed), () => {}).problem).toBeNull();
});

test("a node is treated if its loss ends a stream", { timeout: 120_000 }, () => {
  const { problem, result } = run(drawSickOptions(701_817_448), () => {});
  expect(problem).toBeNull();
  expect(result?.faults["stalled stream"]).toBe(1);
});
