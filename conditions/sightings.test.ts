import { expect, test } from "vitest";
import { about, type Draft } from "./condition.ts";
import { problemKey, Sightings } from "./sightings.ts";

type Seen = readonly [Draft["code"], Draft["severity"]];

/** For how long the first is gone, when the second is seen at `laterMs`. */
function goneForMs([code, severity]: Seen, later: Seen, laterMs: number): number {
  const sightings = new Sightings(0);
  const look = (seen: Seen, timeMs: number) => {
    const draft = { code: seen[0], severity: seen[1], summary: "", cause: "" };
    sightings.look(about("service", "a.web", [draft]), () => false, timeMs, 0);
  };
  look([code, severity], 0);
  look(later, laterMs);
  return sightings.goneForMs(problemKey({ subject: { kind: "service", name: "a.web" }, code }), 0);
}

test.for<[Draft["code"], Seen]>([
  ["keeps-failing", ["starting", "progress"]],
  ["route-no-task", ["route-no-task", "progress"]],
  ["none-active", ["none-active", "progress"]],
])("%s has not ended in the first seconds of the next outage", ([code, next]) => {
  expect(goneForMs([code, "critical"], next, 30_000)).toBe(0);
  expect(goneForMs([code, "critical"], next, 120_000)).toBe(120_000);
  expect(goneForMs([code, "critical"], ["updating", "progress"], 30_000)).toBe(30_000);
});

test("a sick task has not recovered while its route fails", () => {
  expect(goneForMs(["task-sick", "critical"], ["server-errors", "warning"], 200_000)).toBe(0);
});
