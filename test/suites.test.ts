import { expect, test } from "vitest";
import { allDrills, drillsOfCommit, ROTATION_COMMITS, SUITES } from "./suites.ts";

function commandsOf(suite: string, commitNumber = 0) {
  const steps = SUITES[suite]?.phases(() => commitNumber).flat() ?? [];
  return steps.map(({ command }) => command.join(" "));
}

test.for([0, 7, 1234])("the commits from number %i on run every drill in one rotation", (first) => {
  const runs = Array.from({ length: ROTATION_COMMITS }, (_, at) => drillsOfCommit(first + at));
  expect([...new Set(runs.flat())].toSorted()).toEqual(allDrills());
});

test("test:all runs every drill, and all that npm test and CI run, once", () => {
  const all = commandsOf("all");
  const others = Array.from({ length: ROTATION_COMMITS }, (_, commit) => commandsOf("ci", commit));
  expect(all).toEqual(expect.arrayContaining([...commandsOf("quick"), ...others.flat()]));
  expect(all).toEqual([...new Set(all)]);
});
