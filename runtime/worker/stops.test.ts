import { expect, test } from "vitest";
import { taskId } from "../../state/ids.ts";
import { assignment, status, T0, WorkerBench } from "../../test/fixtures/worker-bench.ts";

const TASKS = Array.from({ length: 50 }, (_, index) => taskId(`a-${index}`));

test.each([
  ["are stopped", TASKS.map((task) => assignment({ task, desired: "stopped" }))],
  ["lose their assignments", []],
])("if 50 tasks %s, no stop waits for another", (_, assignments) => {
  const bench = new WorkerBench()
    .list(...TASKS.map((task) => status("running", { task, startedAtMs: T0 })))
    .full(...TASKS.map((task) => assignment({ task })));
  expect(bench.steps).toEqual([]);
  expect(bench.full(...assignments).last.steps).toEqual(
    TASKS.map((task) => ({ kind: "stop", task, graceMs: 3_000 })),
  );
});
