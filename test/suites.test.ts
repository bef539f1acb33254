import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import {
  allDrills,
  DRILLS_OF_EVERY_COMMIT,
  drillsOfCommit,
  lanesOf,
  ROTATION_COMMITS,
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

function bootsServers(drill: string) {
  return readFileSync(`${import.meta.dirname}/drills/${drill}.test.ts`, "utf8").includes(
    "testLab(",
  );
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

test("test:all runs the long drills one at a time, and the others beside them", () => {
  const phases = SUITES["all"]?.phases(() => 0) ?? [];
  const lanes = phases.map((phase) => lanesOf(phase));
  const second = lanes.flatMap(([, lane = []]) => [...lane].map(({ name }) => name));
  const first = lanes.flatMap(([lane = []]) => [...lane].map(({ name }) => name));
  expect(second).toContain("drill shop");
  expect(first).toEqual(expect.arrayContaining(["drill availability", "drill postgres"]));
  expect(first).toHaveLength(ROTATION_COMMITS);
});
