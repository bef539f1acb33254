import { expect, test } from "vitest";
import { labelsOf, logRange, stepAfter, ticksOf, topOf } from "./plot-scale.ts";

const HOUR_MS = 3_600_000;

test("the top of a plot is round in the unit in which it is shown", () => {
  expect([0.08, 80, 900, 1_500].map((peak) => topOf(peak, 1_000))).toEqual([
    0.1, 100, 1_500, 2_000,
  ]);
  expect([16, 3_000].map((peak) => topOf(peak, 1_024))).toEqual([20, 4_096]);
});

test("ticks are round in the user's zone, and keep away from the edges", () => {
  expect(ticksOf(0, 24 * HOUR_MS, 5.5 * HOUR_MS).map((ms) => ms / HOUR_MS)).toEqual([
    6.5, 12.5, 18.5,
  ]);
});

test("marks that are close share a label", () => {
  const marks = ["a", "a", "a", "a", "b"].map((job, at) => ({ job, version: at + 1 }));
  expect(labelsOf(marks, [0, 0.4, 0.42, 0.9, 0.91])).toEqual(["v1", "v2–3", null, "2×", null]);
});

test("keys stay within the plot", () => {
  const keys = ["ArrowLeft", "ArrowRight", "End", "Tab"];
  expect(keys.map((key) => stepAfter(key, 0, 60))).toEqual([0, 1, 59, null]);
});

test("a drag to the left covers both of its steps", () => {
  const range = logRange({ anchorMs: 600_000, atMs: 120_000 }, 60_000);
  expect(range).toEqual({ sinceMs: 120_000, untilMs: 660_000 });
});
