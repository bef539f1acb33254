import * as fc from "fast-check";
import { expect, test } from "vitest";
import { expectedCost } from "./costs.ts";
import { forecast, MAX_CORES, Schedule } from "./schedule.ts";
import type { Phase, Step } from "./step.ts";
import { SUITES } from "./suites.ts";

const phases = fc.nat(1e9).map((seed) => SUITES.ci.phases(() => ({ files: [], seed })).flat());
const endings = fc.iterator(fc.nat(), { minLength: Infinity });

/** Ends the steps in any order. Calls `check` whenever some may have started. */
function play(
  phase: Phase,
  order: Iterator<number>,
  check: (running: readonly Step[], ended: readonly Step[]) => void,
) {
  const schedule = new Schedule(phase);
  const [running, ended]: [Step[], Step[]] = [[], []];
  while (running.push(...schedule.start(Infinity)) > 0) {
    check(running, ended);
    for (const step of running.splice(order.next().value % running.length, 1)) {
      schedule.end(step);
      ended.push(step);
    }
  }
  return ended;
}

function isOverloaded(running: readonly Step[]) {
  const costs = running.filter(({ load }) => load !== "background").map(expectedCost);
  const cores = costs.reduce((sum, { workS, totalS }) => sum + (workS ?? 0) / totalS, 0);
  return (
    (costs.length > 1 && cores > MAX_CORES) ||
    running.filter(({ load }) => load === "lab").length > 2 ||
    (running.length > 1 && running.some(({ load }) => load === "exclusive"))
  );
}

test("each step runs once, after what it needs, and never overloads the machine", async () => {
  const property = fc.property(phases, endings, (phase, order) => {
    const all = play(phase, order, (running, ended) => {
      expect(isOverloaded(running)).toBe(false);
      const needed = running.flatMap(({ after }) => after ?? []);
      expect(ended.map(({ name }) => name)).toEqual(expect.arrayContaining(needed));
    });
    expect(all.map(({ name }) => name).toSorted()).toEqual(
      phase.map(({ name }) => name).toSorted(),
    );
  });
  await fc.assert(property, { numRuns: 8 });
});

test("a step starts at the latest when all more urgent ones have ended", async () => {
  const property = fc.property(phases, endings, (phase, order) => {
    play(phase, order, (running, ended) => {
      expect(running).toContain(phase.find((step) => !ended.includes(step)));
    });
  });
  await fc.assert(property, { numRuns: 8 });
});

test("no optional step is planned to end after the limit", async () => {
  const property = fc.property(phases, fc.nat(6_000), (phase, limitS) => {
    const late = [...forecast([phase], limitS)].filter(([, { endS }]) => endS > limitS);
    expect(late.filter(([step]) => step.isOptional)).toEqual([]);
  });
  await fc.assert(property, { numRuns: 8 });
});
