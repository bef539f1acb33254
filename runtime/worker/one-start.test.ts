import { expect, test } from "vitest";
import {
  assignment,
  NEVER,
  refused,
  status,
  T0,
  task,
  unavailable,
  WorkerBench,
} from "../../test/fixtures/worker-bench.ts";

const ONCE = { restart: NEVER, startsOnce: true } as const;
const INTERRUPTED = { exitCode: 0, isInterrupted: true, startedAtMs: T0 } as const;

/** A worker that has given the start to its engine, and has no answer yet. */
function starting(): WorkerBench {
  return new WorkerBench().list().assign(assignment(ONCE)).ended("create");
}

test.each<[string, (bench: WorkerBench) => WorkerBench]>([
  ["a kill of the node, and a removed container", (bench) => bench.reborn().list()],
  ["a reboot", (bench) => bench.reborn().list(status("exited", INTERRUPTED))],
  ["no answer, and a removed container", (bench) => bench.ended("start", unavailable).seen("gone")],
  ["a removed container, and no answer", (bench) => bench.seen("gone").ended("start", unavailable)],
  [
    "no answer, and a refusal",
    (bench) => bench.ended("start", unavailable).after(1000).ended("start", refused),
  ],
  [
    "an engine that has forgotten the start",
    (bench) => bench.ended("start").after(20_000).list(status("created")),
  ],
])("a start that may have happened is not repeated after %s", (_, harm) => {
  const bench = harm(starting());
  expect(bench.report.state).toBe("failed");
  expect(bench.steps.filter((kind) => kind !== "stop")).toEqual([]);
});

test("after a kill between storing and starting, the engine decides whether to start", () => {
  const bench = starting().reborn().list(status("created"));
  expect(bench.last.steps).toEqual([{ kind: "start", task, isOnce: true }]);
});

test("a stop after such a kill tells the manager that the task may have started", () => {
  const stop = assignment({ ...ONCE, desired: "stopped" });
  const { report } = starting().reborn().assign(stop).list().ended("stop");
  expect(report).toMatchObject({ state: "stopped", startedAtMs: expect.any(Number) });
});

test("a refused first start leaves the work to another task", () => {
  const { report } = starting().ended("start", refused);
  expect(report).toMatchObject({ state: "rejected", startedAtMs: null });
});

test("a task that its lease has stopped is failed, even if it exits with 0", () => {
  const bench = new WorkerBench().granted(10_000).running({ ...ONCE, leased: true });
  bench.after(10_000).exits(0).ended("stop").granted(10_000);
  expect([bench.report.state, bench.steps]).toEqual(["failed", []]);
});
