import { expect, test } from "vitest";
import { assignment, task, unavailable, WorkerBench } from "../../test/fixtures/worker-bench.ts";

test("a task outside a rollout is never probed", () => {
  const bench = new WorkerBench().running();
  expect(bench.last).toMatchObject({ steps: [], wakeAtMs: null });
});

test("a task on trial is probed every second, and only changes are reported", () => {
  const bench = new WorkerBench().running({ probe: "often" });
  expect(bench.steps).toEqual(["probe"]);
  expect(bench.ended("probe", { kind: "done", ports: [] }).last.reports).toEqual([]);
  expect(bench.last.wakeAtMs).toBe(bench.now + 1_000);
  bench.after(1_000).ended("probe", { kind: "done", ports: [443, 80] });
  expect(bench.last.reports).toMatchObject([{ task, listens: [80, 443] }]);
  bench.after(1_000).ended("probe", { kind: "done", ports: [80, 443] });
  expect(bench.last.reports).toEqual([]);
  expect(bench.assign(assignment()).after(1_000).steps).toEqual([]);
});

test("a task that stops first is probed before its stop, also if the probe fails", () => {
  for (const outcome of [{ kind: "done", ports: [80] } as const, unavailable]) {
    const bench = new WorkerBench().running();
    expect(bench.assign(assignment({ desired: "stopped", probe: "once" })).steps).toEqual([
      "probe",
    ]);
    expect(bench.ended("probe", outcome).steps).toEqual(["stop"]);
    bench.ended("stop");
    expect(bench.report.state).toBe("stopped");
    expect(bench.report.listens).toEqual(outcome.kind === "done" ? [80] : undefined);
  }
});

test.each([
  ["once", ["probe"]],
  ["often", []],
] as const)("of the tasks with a health check, only the old one is probed: %s", (probe, steps) => {
  const bench = new WorkerBench().running().seen("running", { health: "healthy" });
  expect(bench.report.healthy).toBe(true);
  expect(bench.assign(assignment({ probe })).steps).toEqual(steps);
});

test("a probe does not hold up the stop of a task whose lease has expired", () => {
  const bench = new WorkerBench().granted(10_000).running({ leased: true });
  bench.assign(assignment({ leased: true, desired: "stopped", probe: "once" }));
  expect(bench.after(10_000).steps).toEqual(["stop"]);
});

test("the answer to a probe may come after the task is gone", () => {
  const bench = new WorkerBench()
    .running({ probe: "often" })
    .remove()
    .ended("stop")
    .ended("remove");
  expect(bench.ended("probe", { kind: "done", ports: [80] }).last.reports).toEqual([]);
  expect(bench.worker.isIdle).toBe(true);
});

test("a task without published ports is probed ever more rarely, until it has a port", () => {
  const bench = new WorkerBench().running().seen("running", { health: "healthy" });
  const { container } = assignment();
  expect(container.ports).toEqual([]);
  bench.assign(assignment({ probe: "young" })).ended("probe", { kind: "done", ports: [] });
  expect(bench.last.reports).toMatchObject([{ listens: [] }]);
  bench.after(100_000).ended("probe", { kind: "done", ports: [] });
  expect(bench.last).toMatchObject({ reports: [], wakeAtMs: bench.now + 25_000 });
  bench.after(25_000).ended("probe", { kind: "done", ports: [9000] });
  expect(bench.last).toMatchObject({ reports: [{ listens: [9000] }], wakeAtMs: null });
});

test("the probes of a task that never opens a port come to an end", () => {
  const bench = new WorkerBench().running({ probe: "young" });
  bench.ended("probe", { kind: "done", ports: [] });
  bench.after(600_000).ended("probe", { kind: "done", ports: [] });
  expect(bench.last.wakeAtMs).toBeNull();
});
