import { expect, test } from "vitest";
import { fault } from "../../lib/errors.ts";
import { taskId } from "../../state/ids.ts";
import { assignment, task, WorkerBench } from "../../test/fixtures/worker-bench.ts";

test("a pull of ten minutes is reported at once, and then ever more rarely", () => {
  const { worker, now } = new WorkerBench().list().assign(assignment());
  const reports = Array.from(
    { length: 1200 },
    (_, i) => worker.pulling(task, `${i} MiB`, now + i * 500).reports,
  ).flat();
  expect(reports[0]).toMatchObject({ state: "preparing", message: "pulls web: 0 MiB" });
  expect(reports.length).toBeGreaterThan(20);
  expect(reports.length).toBeLessThan(40);
});

test("a task that waits for another service no longer says that it pulls", () => {
  const bench = new WorkerBench().list().assign(assignment({ isOrdered: true, released: null }));
  bench.worker.pulling(task, "1 MiB", bench.now);
  bench.ended("create").worker.pulling(task, "late", bench.now);
  expect(bench.report).toMatchObject({ state: "preparing", message: "" });
});

test("a job pulls four images at once, even if its first service has many replicas", () => {
  const all = "a a a a a b c d e".split(" ").map((image, i) => {
    const { container } = assignment({ task: taskId(`1-${i}`) });
    return assignment({ task: container.task, container: { ...container, image } });
  });
  const { steps } = new WorkerBench().list().assign(...all).last;
  expect(steps.map((step) => step.kind === "create" && step.spec.image)).toEqual([
    "a",
    "b",
    "c",
    "d",
  ]);
});

test.each([
  ["a task that no deadline watches", {}, "rejected"],
  ["a task on trial", { probe: "often" }, "preparing"],
  ["a check", { container: { ...assignment().container, isCheck: true } }, "preparing"],
] as const)("while its registry stays busy, %s waits as long as it may", (_, fields, state) => {
  const busy = fault("engine-unavailable", "The registry is busy", "", { image: "web" });
  const bench = new WorkerBench().list().assign(assignment(fields));
  for (let tries = 0; tries < 5; tries++) {
    expect(bench.report.state).toBe("preparing");
    bench.ended("create", { kind: "failed", fault: busy }).after(30_000);
  }
  expect(bench.report.state).toBe(state);
});
