import { expect, test } from "vitest";
import { FEATURE_LEVEL, OLDEST_SHARED_LEVEL } from "../../state/feature-level.ts";
import { RUN_EVERY_S, drawOptions } from "./options.ts";

test("every run lets a learner take more entries than a schedule on all nodes writes", () => {
  const runs = Array.from({ length: 20_000 }, (_, seed) => drawOptions(seed));
  const tooNarrow = runs.filter(({ hasKinds, nodes, delayMs, syncMs, logBounds }) => {
    const tripS = (delayMs.low + delayMs.high + syncMs.high) / 1000;
    return hasKinds && logBounds.raft.maxInflight / tripS <= (5 * nodes) / RUN_EVERY_S;
  });
  expect(tooNarrow.map(({ seed }) => seed)).toEqual([]);
});

test("the first hundred seeds run both feature levels, and most run the newest", () => {
  const runs = Array.from({ length: 100 }, (_, seed) => drawOptions(seed + 1));
  const levels = runs.filter((run) => !run.mixedLevels).map((run) => run.featureLevel);
  expect(new Set(levels)).toEqual(new Set([OLDEST_SHARED_LEVEL, FEATURE_LEVEL]));
  expect(levels.filter((level) => level === FEATURE_LEVEL).length).toBeGreaterThan(50);
});
