import { describe, expect, test } from "vitest";
import {
  ALWAYS,
  assignment,
  imageMissing,
  NEVER,
  status as statusOf,
  T0,
  unavailable,
  WorkerBench,
} from "../../test/fixtures/worker-bench.ts";
import type { HealthCheck, RestartPolicy } from "../../state/spec.ts";
import type { Assignment } from "./checkpoint.ts";

const health: HealthCheck = {
  test: ["CMD", "probe"],
  intervalMs: 1_000,
  timeoutMs: null,
  retries: 2,
  startPeriodMs: null,
  startIntervalMs: null,
};

function checked(restart: RestartPolicy = ALWAYS): Partial<Assignment> {
  return { container: { ...assignment().container, health }, restart };
}

/** A bench whose task runs and was just reported as unhealthy. */
function unhealthy(restart?: RestartPolicy): WorkerBench {
  const bench = new WorkerBench().running(checked(restart));
  return bench
    .after(5_000)
    .seen("running", { startedAtMs: T0, health: "unhealthy", message: "exit code 7" });
}

test("what the driver says about a running task is reported", () => {
  const message = "its cpu limit does not apply";
  const bench = new WorkerBench().running(checked());
  bench.seen("running", { startedAtMs: T0, health: "healthy", message });
  expect(bench.report).toMatchObject({ state: "running", healthy: true, message });
});

test("a task with a check is not healthy until its check passes", () => {
  const bench = new WorkerBench().running(checked());
  expect(bench.report).toMatchObject({ state: "running", healthy: false, pause: null });
  expect(bench.report.message).toBe("its health check has not passed yet");
  bench.seen("running", { startedAtMs: T0, health: "starting" });
  expect(bench.report.healthy).toBe(false);
  bench.seen("running", { startedAtMs: T0, health: "healthy" });
  expect(bench.report).toMatchObject({ healthy: true, message: "", attempts: 1 });
});

test("the engine says whether an image has a check of its own", () => {
  const bench = new WorkerBench().list().assign(assignment()).ended("create");
  bench.seen("running", { startedAtMs: T0, health: "starting" }).ended("start");
  expect(bench.report).toMatchObject({ healthy: false, pause: null, attempts: 1 });
});

describe("an unhealthy task", () => {
  test("is stopped and restarts after the delay, with the output of its check", () => {
    const bench = unhealthy();
    expect(bench.steps).toEqual(["stop"]);
    expect(bench.report.message).toBe("its health check fails: exit code 7");
    bench.exits(0).ended("stop");
    expect(bench.report).toMatchObject({
      state: "running",
      healthy: false,
      pause: "restart",
      exitCode: null,
      message: "restarting in 10 s: its health check fails: exit code 7",
    });
    expect(bench.steps).toEqual([]);
    expect(bench.after(10_000).steps).toEqual(["start"]);
    expect(bench.ended("start").report).toMatchObject({ attempts: 2, pause: null });
  });

  test("restarts too if the engine reports the exit after it has answered the stop", () => {
    const bench = unhealthy().ended("stop").exits(0);
    expect(bench.report).toMatchObject({ pause: "restart", attempts: 1 });
    expect(bench.after(10_000).steps).toEqual(["start"]);
  });

  test("fails for good after the policy's attempts, even if each run was longer than its window", () => {
    const bench = unhealthy({ ...ALWAYS, maxAttempts: 2 });
    for (const delayMs of [10_000, 20_000]) {
      bench.exits(137).ended("stop");
      expect(bench.after(delayMs - 1).steps).toEqual([]);
      expect(bench.after(1).steps).toEqual(["start"]);
      bench.ended("start").after(100_000);
      bench.seen("running", { startedAtMs: bench.report.startedAtMs, health: "unhealthy" });
    }
    bench.exits(137).ended("stop");
    expect(bench.report).toMatchObject({ state: "failed", attempts: 3, exitCode: null });
    expect(bench.report.message).toContain("gave up after 3 attempts");
  });

  test("starts a new count if it was healthy for long enough", () => {
    const bench = new WorkerBench().running(checked({ ...ALWAYS, maxAttempts: 1 }));
    for (let i = 0; i < 4; i++) {
      const startedAtMs = bench.report.startedAtMs;
      bench.seen("running", { startedAtMs, health: "healthy" }).after(60_000);
      bench.seen("running", { startedAtMs, health: "unhealthy" }).exits(0).ended("stop");
      expect(bench.report).toMatchObject({ pause: "restart" });
      bench.after(10_000).ended("start");
    }
  });

  test("keeps running if it must never restart", () => {
    const bench = unhealthy(NEVER);
    expect(bench.steps).toEqual([]);
    expect(bench.report).toMatchObject({ state: "running", healthy: false, pause: null });
  });

  test("ends as stopped if it is told to stop in the meantime", () => {
    const bench = unhealthy().assign(assignment({ ...checked(), desired: "stopped" }));
    expect(bench.exits(0).ended("stop").report).toMatchObject({ state: "stopped", pause: null });
  });

  test("restarts too if the node's process has restarted in the meantime", () => {
    const status = { task: assignment().task, exitCode: null, message: "", finishedAtMs: null };
    const found = { ...status, state: "running", health: "unhealthy", startedAtMs: T0 } as const;
    expect(unhealthy().reborn().list(found).steps).toEqual(["stop"]);
  });
});

describe("a task that depends on other services", () => {
  const ordered = { isOrdered: true, released: null };

  test("gets its container at once, but starts only when it is released", () => {
    const bench = new WorkerBench().list().assign(assignment(ordered));
    expect(bench.steps).toEqual(["create"]);
    expect(bench.ended("create").after(3_600_000).steps).toEqual([]);
    expect(bench.report).toMatchObject({ state: "preparing", attempts: 0 });
    expect(bench.reborn().list().steps).toEqual(["create"]);
    expect(bench.ended("create").steps).toEqual([]);
    expect(bench.assign(assignment({ ...ordered, released: 0 })).steps).toEqual(["start"]);
    expect(bench.ended("start").report).toMatchObject({ state: "running", attempts: 1 });
  });

  test.each<[string, (bench: WorkerBench) => WorkerBench]>([
    ["a second create", (bench) => bench.after(1_000).ended("create")],
    ["a list", (bench) => bench.list(statusOf("created"))],
    ["a new process", (bench) => bench.reborn().list(statusOf("created"))],
  ])("forgets that its engine has failed, once %s has found its container", (_, find) => {
    const bench = new WorkerBench().list().assign(assignment(ordered)).ended("create", unavailable);
    expect(bench.report.message).toContain("trying again");
    expect(find(bench).last.reports).toMatchObject([{ state: "preparing", message: "" }]);
  });

  test("is rejected before its release if its image does not exist", () => {
    const bench = new WorkerBench().list().assign(assignment(ordered));
    expect(bench.ended("create", imageMissing).report.state).toBe("rejected");
    expect(bench.steps).toEqual([]);
  });

  test("restarts without another release after a failure, also without a manager", () => {
    const bench = new WorkerBench().running({ ...ordered, released: 0 }).exits(1);
    expect(bench.after(10_000).steps).toEqual(["start"]);
  });

  /** The machine has restarted, and the task's container with it. */
  function rebooted(): WorkerBench {
    const bench = new WorkerBench()
      .running({ ...ordered, released: 0 })
      .after(60_000)
      .reborn();
    const { startedAtMs } = bench.report;
    return bench.list({
      task: bench.report.task,
      state: "exited",
      exitCode: 137,
      message: "",
      health: null,
      startedAtMs,
      finishedAtMs: bench.now,
    });
  }

  test("waits for the next release after a restart of its machine", () => {
    const bench = rebooted();
    expect(bench.steps).toEqual([]);
    expect(bench.report).toMatchObject({ state: "running", pause: "order", attempts: 1 });
    expect(bench.assign(assignment({ ...ordered, released: 0 })).steps).toEqual([]);
    expect(bench.assign(assignment({ ...ordered, released: 1 })).steps).toEqual(["start"]);
    expect(bench.ended("start").report).toMatchObject({ pause: null, attempts: 2 });
  });

  test("waits a minute at most, because its node may be cut off from the manager", () => {
    const bench = rebooted();
    expect(bench.after(59_999).steps).toEqual([]);
    expect(bench.after(1).steps).toEqual(["start"]);
  });
});

test.each([
  ["unhealthy", ALWAYS, ["stop"]],
  ["unhealthy", NEVER, []],
  ["healthy", ALWAYS, []],
] as const)("a container that is %s before its assignment arrives: %#", (last, restart, steps) => {
  const bench = new WorkerBench().list();
  bench.seen("running", { startedAtMs: T0, health: "unhealthy" });
  expect(bench.seen("running", { startedAtMs: T0, health: last }).steps).toEqual([]);
  expect(bench.assign(assignment(checked(restart))).steps).toEqual(steps);
});

test("a container that turns unhealthy before its assignment arrives is stopped then", () => {
  const bench = new WorkerBench().list();
  bench.seen("running", { startedAtMs: T0, health: "healthy" });
  expect(bench.seen("running", { startedAtMs: T0, health: "unhealthy" }).steps).toEqual([]);
  expect(bench.assign(assignment(checked(ALWAYS))).steps).toEqual(["stop"]);
});

test("the report says that a container has volumes, because an update must then stop it first", () => {
  const bench = new WorkerBench().running(checked());
  expect(bench.report.hasVolumes).toBeUndefined();
  bench.seen("running", { startedAtMs: T0, hasVolumes: true });
  expect(bench.report.hasVolumes).toBe(true);
});

test.each(["running", "exited"] as const)("the report has the id of a %s container", (state) => {
  const bench = new WorkerBench().running(checked());
  bench.seen(state, { startedAtMs: T0, containerId: "c0ffee" });
  expect(bench.report.containerId).toBe("c0ffee");
});

test.for([null, "healthy"] as const)("a paused container with health %s is not up", (before) => {
  const run = { startedAtMs: T0, health: before };
  const bench = new WorkerBench().running().seen("running", { ...run, isPaused: true });
  expect([bench.report.healthy, bench.steps]).toEqual([false, []]);
  expect(bench.report.message).toContain("docker unpause");
  expect(bench.seen("running", run).report).toMatchObject({ healthy: before && true, message: "" });
});
