import { describe, expect, test } from "vitest";
import { present } from "../lib/assert.ts";
import type { HealthCheck } from "../state/spec.ts";
import {
  afterCheck,
  type Check,
  checkOutput,
  type CheckState,
  completeCheck,
  nextCheckMs,
} from "./health-check.ts";

const health: HealthCheck = {
  test: ["CMD", "probe"],
  intervalMs: 10_000,
  timeoutMs: null,
  retries: 2,
  startPeriodMs: 15_000,
  startIntervalMs: 1_000,
};
const check: Check = present(completeCheck(health), "the check has a command");

test("only a test with a command is a check", () => {
  expect(check).toMatchObject({ argv: ["probe"], timeoutMs: 30_000 });
  expect(completeCheck({ ...health, test: ["CMD-SHELL", "a | b"] })?.argv).toEqual([
    "/bin/sh",
    "-c",
    "a | b",
  ]);
  for (const words of [null, ["NONE"], ["CMD"]])
    expect(completeCheck({ ...health, test: words })).toBe(null);
  expect(completeCheck(null)).toBe(null);
});

/** Makes checks at these times of the run, and returns the health after each. */
function healthAfter(
  ...checks: readonly (readonly [ranMs: number, hasPassed: boolean])[]
): readonly string[] {
  let state: CheckState = { health: "starting", failures: 0 };
  return checks.map(([ranMs, hasPassed]) => {
    state = afterCheck(check, state, hasPassed, ranMs);
    return state.health;
  });
}

describe("the checks of one run", () => {
  test("failures count only after the start period, and only in a row", () => {
    expect(healthAfter([1_000, false], [2_000, false], [16_000, false], [26_000, false])).toEqual([
      "starting",
      "starting",
      "starting",
      "unhealthy",
    ]);
    expect(healthAfter([16_000, false], [26_000, true], [36_000, false], [46_000, false])).toEqual([
      "starting",
      "healthy",
      "healthy",
      "unhealthy",
    ]);
  });

  test("after the first success, failures count although the start period is not over", () => {
    expect(healthAfter([1_000, true], [2_000, false], [3_000, false])).toEqual([
      "healthy",
      "healthy",
      "unhealthy",
    ]);
  });

  test("they are frequent until the first success or the end of the start period", () => {
    const starting = { health: "starting", failures: 0 } as const;
    expect(nextCheckMs(check, starting, 14_999)).toBe(1_000);
    expect(nextCheckMs(check, starting, 15_000)).toBe(10_000);
    expect(nextCheckMs(check, { health: "healthy", failures: 0 }, 1)).toBe(10_000);
  });
});

test("the output of a check becomes one short line", () => {
  expect(checkOutput(1, " a\n\u001b[31mb \n")).toBe("exit code 1: «a b»");
  expect(checkOutput(-1, "")).toBe("");
  expect(checkOutput(null, "x".repeat(1_000))).toHaveLength(203);
});
