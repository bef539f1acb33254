import { expect, test } from "vitest";
import { assignment, ON_FAILURE, status, WorkerBench } from "../../test/fixtures/worker-bench.ts";

const AGAIN = assignment({ restart: ON_FAILURE, resumptions: 1 });

function stopped(): WorkerBench {
  const bench = new WorkerBench().running({ restart: ON_FAILURE });
  return bench
    .assign(assignment({ desired: "stopped" }))
    .ended("stop")
    .exits(0);
}

test("a resumed task starts its container again, and its reports say so", () => {
  const bench = stopped().assign(AGAIN);
  expect(bench.steps).toEqual(["create"]);
  expect(bench.ended("create").steps).toEqual(["start"]);
  expect(bench.ended("start").last.reports).toMatchObject([
    { state: "running", attempts: 1, resumptions: 1 },
  ]);
  // This assignment is a late copy of the stop.
  expect(bench.assign(assignment({ desired: "stopped" })).steps).toEqual([]);
});

test("a resumed task that is stopped before its start keeps its container", () => {
  const waiting = { ...AGAIN, isOrdered: true, released: null };
  const bench = stopped().assign(waiting).ended("create");
  expect(bench.assign({ ...waiting, desired: "stopped" }).steps).toEqual([]);
  expect(bench.report.state).toBe("stopped");
});

test("after a restart of the node, the earlier exit is no success of the resumed task", () => {
  const bench = stopped().assign(AGAIN).reborn();
  bench.list(status("exited", { exitCode: 0, startedAtMs: 1, finishedAtMs: 2 }));
  expect(bench.steps).toEqual(["start"]);
});

test("a cluster that was recovered from before the resumption still controls the task", () => {
  const bench = stopped().assign(AGAIN).ended("create").ended("start");
  const [report] = bench.full(assignment({ restart: ON_FAILURE })).last.reports;
  expect([report?.state, report?.resumptions, bench.steps]).toEqual(["running", undefined, []]);
  expect(bench.assign(assignment({ desired: "stopped" })).steps).toEqual(["stop"]);
});
