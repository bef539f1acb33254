import { describe, expect, test } from "vitest";
import { taskId } from "../../state/ids.ts";
import {
  assignment,
  NEVER,
  status,
  T0,
  unavailable,
  WorkerBench,
} from "../../test/fixtures/worker-bench.ts";
import type { StepKind } from "./task.ts";

const STOPPED = assignment({ desired: "stopped" });
const FILES = { kind: "bind", source: "/f", target: "/f", readOnly: false, shared: false } as const;
const container = { ...STOPPED.container, volumes: [FILES] };
const NEXT = assignment({ task: taskId("b-0"), container: { ...container, task: taskId("b-0") } });

describe.each<[string, (bench: WorkerBench) => WorkerBench]>([
  ["a list", (bench) => bench.after(20_000).list()],
  ["the first list of a new process", (bench) => bench.reborn().list()],
  ["a survey whose inspection fails", (bench) => bench.after(20_000).seen("gone")],
])("a container that is missing from %s may still run", (_, miss) => {
  /** Lets the creation of another container fail, if the worker tries it. */
  function missed(): WorkerBench {
    const bench = miss(new WorkerBench().running());
    return bench.steps.includes("create") ? bench.ended("create", unavailable) : bench;
  }

  test("so its task is reported as stopped only after the engine has answered a stop", () => {
    const bench = missed().assign(STOPPED);
    expect(bench.steps).toEqual(["stop"]);
    expect(bench.ended("stop", unavailable).steps).toEqual([]);
    expect(bench.report.state).toBe("stopping");
    expect(bench.after(5_000).ended("stop").report.state).toBe("stopped");
  });

  test("so it is stopped before the task that replaces it is created", () => {
    expect(missed().full(NEXT).steps).toEqual(["stop"]);
  });

  test("so it is stopped when its task fails, before another task writes its data", () => {
    const bench = miss(new WorkerBench().running({ restart: NEVER, container }));
    expect([bench.report.state, ...bench.steps]).toEqual(["failed", "stop"]);
    expect(bench.assign(NEXT).steps).toEqual([]);
    expect(bench.ended("stop").steps).toEqual(["create"]);
  });
});

test.each<[string, (bench: WorkerBench) => WorkerBench]>([
  ["a list", (bench) => bench.list()],
  ["a survey whose inspection fails", (bench) => bench.seen("gone")],
])("a container that is missing from %s before any assignments came is stopped", (_, miss) => {
  const found = new WorkerBench().list(status("running", { startedAtMs: T0 }));
  const bench = miss(found.after(4_000)).full(NEXT);
  expect(bench.steps).toEqual(["stop"]);
  expect(bench.ended("stop").steps).toEqual(["create"]);
});

describe.each<[string, (bench: WorkerBench) => WorkerBench]>([
  ["preparing", (bench) => bench.list().assign(assignment())],
  ["starting", (bench) => bench.list().assign(assignment()).ended("create")],
  ["between two attempts", (bench) => bench.running().exits(1)],
])("a task that was saved as %s, and is missing from the first list", (_, save) => {
  test("is stopped before the task that replaces it is created", () => {
    const bench = save(new WorkerBench()).reborn().full(NEXT).list();
    expect(bench.steps).toEqual(["stop"]);
    expect(bench.ended("stop").steps).toEqual(["create"]);
  });
});

test("a leased task that was ending, and is missing from the first list, is stopped", () => {
  const bench = new WorkerBench().granted(60_000).running({ leased: true }).remove();
  expect(bench.reborn().list().steps).toEqual(["stop"]);
});

describe.each<[string, (bench: WorkerBench) => WorkerBench, StepKind]>([
  ["is missing just after its start", (bench) => bench.seen("gone"), "start"],
  ["is listed as never started", (bench) => bench.after(20_000).list(status("created")), "start"],
  [
    "is missing twice",
    (bench) => bench.seen("gone").seen("gone").ended("start", unavailable),
    "create",
  ],
])("a running task whose container %s", (_, doubt, step) => {
  const unanswered = () => doubt(new WorkerBench().running()).ended(step, unavailable);

  test("is reported as unseen when the engine fails to settle the doubt", () => {
    const { last, report } = unanswered();
    expect(report).toMatchObject({ state: "running", pause: "unseen", healthy: false });
    expect(last.reports).toEqual([report]);
  });

  test("is reported as running again, in the same attempt, when its container is seen", () => {
    const { last } = unanswered().seen("running", { startedAtMs: T0 });
    expect(last.reports).toMatchObject([{ pause: null, healthy: null, attempts: 1 }]);
  });
});

test("a task in doubt that was not healthy is not taken for one that still works", () => {
  const bench = new WorkerBench()
    .running()
    .seen("running", { startedAtMs: T0, health: "starting" });
  expect(bench.seen("gone").ended("start", unavailable).report.pause).toBe("order");
});

test("a task whose doubt has lasted long no longer counts as failing when it is seen", () => {
  const bench = new WorkerBench().running().seen("gone").ended("start", unavailable);
  for (let retry = 0; retry < 5; retry++) bench.after(31_000).ended("start", unavailable);
  expect(bench.report.isFailing).toBe(true);
  expect(bench.seen("running", { startedAtMs: T0 }).report.isFailing).toBe(false);
});
