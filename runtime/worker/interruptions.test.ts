import { describe, expect, test } from "vitest";
import {
  ALWAYS,
  assignment,
  NEVER,
  ON_FAILURE,
  status,
  T0,
  WorkerBench,
} from "../../test/fixtures/worker-bench.ts";
import type { ContainerStatus } from "../engine.ts";
import type { Assignment } from "./checkpoint.ts";

type Way = (bench: WorkerBench, exit: ContainerStatus, fields: Partial<Assignment>) => WorkerBench;

const WAYS: readonly (readonly [string, Way])[] = [
  ["an event", (bench, exit) => bench.seen("exited", exit)],
  ["a later list", (bench, exit) => bench.list(exit)],
  ["the first list", (bench, exit) => bench.reborn().list(exit)],
  [
    "a list without a checkpoint",
    (_, exit, fields) => new WorkerBench().list(exit).full(assignment(fields)),
  ],
];

describe.each(WAYS)("an exit that the worker learns from %s", (_, way) => {
  function ended(fields: Partial<Assignment>, end: Partial<ContainerStatus>): WorkerBench {
    const bench = new WorkerBench().running(fields).after(20_000);
    const exit = status("exited", { startedAtMs: T0, finishedAtMs: bench.now, ...end });
    return way(bench, exit, fields);
  }

  test.each([0, 143, 255])("restarts at once after an interruption with code %i", (exitCode) => {
    for (const policy of [ALWAYS, ON_FAILURE]) {
      const restart = { ...policy, maxAttempts: 0 };
      const bench = ended({ restart }, { exitCode, isInterrupted: true });
      expect(bench.steps).toEqual(["start"]);
      expect(bench.report).toMatchObject({ state: "running", pause: "order", exitCode: null });
      expect(bench.ended("start").report).toMatchObject({ pause: null, attempts: 2 });
    }
  });

  test("fails a task that must not restart", () => {
    const bench = ended({ restart: NEVER }, { exitCode: 0, isInterrupted: true });
    expect(bench.steps).toEqual([]);
    expect(bench.report.state).toBe("failed");
    expect(bench.report.message).toMatch(/^interrupted/u);
  });

  test("completes a task that was not interrupted", () => {
    for (const restart of [ON_FAILURE, NEVER])
      expect(ended({ restart }, { exitCode: 0 }).report.state).toBe("complete");
  });
});

test("the stop of an unhealthy container is a failure, although the engine has signalled it", () => {
  const bench = new WorkerBench()
    .running()
    .seen("running", { health: "unhealthy", startedAtMs: T0 });
  expect(bench.steps).toEqual(["stop"]);
  bench.seen("exited", { exitCode: 0, isInterrupted: true, startedAtMs: T0, finishedAtMs: T0 });
  expect(bench.ended("stop").steps).toEqual([]);
  expect(bench.report.pause).toBe("restart");
});
