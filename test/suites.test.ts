import { readFileSync } from "node:fs";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  allDrills,
  DRILLS_OF_EVERY_COMMIT,
  drillsOfCommit,
  ROTATION_COMMITS,
  runPhase,
  type Step,
  SUITES,
} from "./suites.ts";

function commandsOf(suite: string, commitNumber = 0) {
  const steps = SUITES[suite]?.phases(() => commitNumber).flat() ?? [];
  return steps.map(({ command }) => command.join(" "));
}

test.for([0, 7, 1234])("the commits from number %i on run every drill in one rotation", (first) => {
  const runs = Array.from({ length: ROTATION_COMMITS }, (_, at) => drillsOfCommit(first + at));
  expect([...new Set(runs.flat())].toSorted()).toEqual(allDrills());
});

function sourceOf(drill: string) {
  return readFileSync(`${import.meta.dirname}/drills/${drill}.test.ts`, "utf8");
}

function bootsServers(drill: string) {
  return sourceOf(drill).includes("testLab(");
}

test("each turn has one drill that boots servers, so that all turns take about as long", () => {
  for (let commit = 0; commit < ROTATION_COMMITS; commit++) {
    const turn = drillsOfCommit(commit).filter((name) => !DRILLS_OF_EVERY_COMMIT.includes(name));
    expect(turn.filter(bootsServers)).toHaveLength(1);
  }
});

test("test:all runs every drill, and all that npm test and CI run, once", () => {
  const all = commandsOf("all");
  const others = Array.from({ length: ROTATION_COMMITS }, (_, commit) => commandsOf("ci", commit));
  expect(all).toEqual(expect.arrayContaining([...commandsOf("quick"), ...others.flat()]));
  expect(all).toEqual([...new Set(all)]);
});

/** The steps that run after each start, if they end in the order that `scheduler` chooses. */
async function groupsOf(suite: string, scheduler: fc.Scheduler) {
  const running = new Set<Step>();
  const groups: Step[][] = [];
  const run = async (step: Step) => {
    groups.push([...running.add(step)]);
    await scheduler.schedule(Promise.resolve());
    running.delete(step);
    return step;
  };
  for (const phase of SUITES[suite]?.phases(() => 0) ?? []) {
    const ended = await scheduler.waitFor(runPhase(phase, run));
    expect(new Set(ended)).toEqual(new Set(phase));
  }
  return groups;
}

test.for(["ci", "all"])(
  "%s runs each step once, and never overloads the machine",
  async (suite) => {
    const onServers = new Set(
      allDrills()
        .filter(bootsServers)
        .map((name) => `drill ${name}`),
    );
    const sizes = new Set<number>();
    const property = fc.asyncProperty(fc.scheduler(), async (scheduler) => {
      const groups = await groupsOf(suite, scheduler);
      expect(groups).toHaveLength(commandsOf(suite).length);
      for (const group of groups) {
        sizes.add(group.length);
        expect(group.filter(({ load }) => load === "heavy").length).toBeLessThan(2);
        expect(group.filter(({ load }) => load !== "light").length).toBeLessThan(3);
        expect(group.length).toBeLessThan(group.some(({ name }) => onServers.has(name)) ? 3 : 4);
      }
    });
    await fc.assert(property, { numRuns: 20 });
    expect([...sizes]).toEqual([1, 2, 3]);
  },
);

test("a drill with the replicated database runs alone", async () => {
  const names = allDrills()
    .filter((name) => sourceOf(name).includes("isReplicated"))
    .map((name) => `drill ${name}`);
  expect(names).toContain("drill postgres");
  const property = fc.asyncProperty(fc.scheduler(), async (scheduler) => {
    const groups = (await groupsOf("all", scheduler)).map((group) => group.map(({ name }) => name));
    for (const name of names)
      expect(groups.filter((group) => group.includes(name))).toEqual([[name]]);
  });
  await fc.assert(property, { numRuns: 20 });
});

test("the long drills are the heavy and the exclusive ones", () => {
  const steps = SUITES["all"]?.phases(() => 0).flat() ?? [];
  const heavy = steps
    .filter(({ load }) => load === "heavy" || load === "exclusive")
    .map(({ name }) => name);
  expect(heavy).toEqual(expect.arrayContaining(["drill availability", "drill postgres"]));
  expect(heavy).toHaveLength(ROTATION_COMMITS);
});
