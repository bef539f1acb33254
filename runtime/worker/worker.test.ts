import { describe, expect, test } from "vitest";
import { fault } from "../../lib/errors.ts";
import { taskId } from "../../state/ids.ts";
import { MAX_MESSAGE_CHARACTERS } from "../../state/tasks/task.ts";
import type { Assignment } from "./checkpoint.ts";
import { MAX_CREATING, MAX_STARTING } from "./start-places.ts";
import { Worker } from "./worker.ts";
import { STEPS } from "./task.ts";
import {
  ALWAYS,
  WorkerBench,
  NEVER,
  ON_FAILURE,
  T0,
  assignment,
  done,
  imageMissing,
  refused,
  report,
  status,
  task,
  unavailable,
  NOTHING,
} from "../../test/fixtures/worker-bench.ts";

function assignmentOf(job: string, nth: number): Assignment {
  const id = taskId(`${job}${nth}-0`);
  const { container } = assignment();
  return assignment({ task: id, container: { ...container, task: id, job } });
}

function assignmentsOf(job: string, count: number): Assignment[] {
  return Array.from({ length: count }, (_, i) => assignmentOf(job, i));
}

describe("from assignment to running", () => {
  test("each step changes the report and the checkpoint", () => {
    const bench = new WorkerBench().list().assign(assignment());
    expect(bench.last.steps).toEqual([{ kind: "create", spec: assignment().container }]);
    expect(bench.last.reports).toEqual([report({ state: "preparing" })]);
    bench.ended("create");
    expect(bench.last.steps).toEqual([{ kind: "start", task }]);
    expect(bench.last.reports).toEqual([report({ state: "starting" })]);
    bench.ended("start");
    const runs = report({ state: "running", attempts: 1, startedAtMs: T0 });
    expect(bench.last).toEqual({
      steps: [],
      lease: null,
      reports: [runs],
      checkpoint: { assignments: [assignment()], reports: [runs], ending: [] },
      wakeAtMs: null,
    });
    expect(bench.worker.live()).toBe(1);
  });

  test("only running tasks without a lease outlive the node's process", () => {
    const bench = new WorkerBench().list().assign(assignment()).ended("create");
    expect(bench.worker.outliving()).toBe(0);
    expect(bench.ended("start").worker.outliving()).toBe(1);
    expect(bench.exits(1).worker.outliving()).toBe(0);
    const leased = new WorkerBench().list().granted(60_000).running({ leased: true });
    expect(leased.report.state).toBe("running");
    expect(leased.worker.outliving()).toBe(0);
  });

  test("no step is taken before the first list", () => {
    const bench = new WorkerBench().full(assignment()).after(60_000);
    expect(bench.steps).toEqual([]);
    expect(bench.list().steps).toEqual(["create"]);
  });

  test("an event may report a start before the engine answers it", () => {
    const bench = new WorkerBench().list().assign(assignment()).ended("create");
    bench.seen("running", { startedAtMs: T0 });
    expect(bench.report).toMatchObject({ state: "running", attempts: 1 });
    bench.ended("start");
    expect(bench.last.reports).toEqual([]);
    expect(bench.report.attempts).toBe(1);
  });

  test("an event may even report the exit before the engine answers the start", () => {
    const bench = new WorkerBench().list().assign(assignment()).ended("create").exits(3);
    expect(bench.steps).toEqual([]);
    bench.ended("start");
    expect(bench.report).toMatchObject({
      state: "running",
      healthy: false,
      attempts: 1,
      exitCode: 3,
    });
    expect(bench.restarted().report).toMatchObject({ healthy: null, attempts: 2 });
  });

  test("a late answer does not override what events have reported", () => {
    const started = new WorkerBench().list().assign(assignment()).ended("create");
    started.seen("running", { startedAtMs: T0 }).ended("start", unavailable);
    expect(started.last).toMatchObject({ steps: [], reports: [], wakeAtMs: null });
    for (const outcome of [done, refused]) {
      const bench = new WorkerBench().list().assign(assignment());
      bench.seen("running", { startedAtMs: T0 }).ended("create", outcome);
      expect(bench.last.steps).toEqual([]);
      expect(bench.report).toMatchObject({ state: "running", attempts: 1 });
    }
  });

  test("a repeated assignment changes nothing, even if its keys have another order", () => {
    const bench = new WorkerBench().running();
    const { container } = assignment();
    bench.assign(assignment({ container: { ...container, environment: { B: "2", A: "1" } } }));
    expect(bench.last).toEqual(NOTHING);
  });

  test("a task keeps its first spec even if its node is renamed", () => {
    const bench = new WorkerBench().running();
    const { container } = assignment();
    const renamed = { ...container, publishAddress: "127.0.0.9" };
    bench.assign(assignment({ container: renamed }));
    expect(bench.last).toEqual(NOTHING);
    bench.assign(assignment({ container: renamed, desired: "stopped" }));
    expect(bench.last.steps).toMatchObject([{ kind: "stop" }]);
    expect(bench.last.checkpoint?.assignments).toMatchObject([{ container, desired: "stopped" }]);
  });

  test("an answer to a step that is not in flight is a bug", () => {
    expect(() => new WorkerBench().list().ended("start")).toThrow("does not have");
    expect(() => new WorkerBench().list().assign(assignment()).ended("start")).toThrow(
      "create was in flight",
    );
  });

  test("the number of steps in flight is limited, and starts come before creates", () => {
    const all = Array.from({ length: 500 }, (_, i) => assignmentOf(`j${i % 50}`, i));
    const worker = new Worker({ memory: null, leaseUntilMs: 0 });
    worker.listed([], T0);
    let flying = [...worker.assign({ full: true, upsert: all, remove: [] }, T0).steps];
    expect(flying.length).toBe(MAX_CREATING);
    let most = 0;
    let startsSeen = 0;
    let overtook = 0;
    while (flying.length > 0) {
      most = Math.max(most, flying.length);
      const [step, ...rest] = flying;
      if (step === undefined) break;
      const id = step.kind === "create" ? step.spec.task : step.task;
      if (step.kind === "start") startsSeen += 1;
      const { steps } = worker.stepDone(id, step.kind, done, T0);
      if (step.kind === "create" && steps[0]?.kind === "start") overtook += 1;
      flying = [...rest, ...steps];
    }
    expect(most).toBeLessThanOrEqual(MAX_STARTING);
    expect(startsSeen).toBe(500);
    expect(overtook).toBe(500);
    expect(worker.reports().every(({ state }) => state === "running")).toBe(true);
  });
});

test("a job whose steps hang does not hold up the containers of other jobs", () => {
  const worker = new Worker({ memory: null, leaseUntilMs: 0 });
  worker.listed([], T0);
  const upsert = [...assignmentsOf("noisy", 200), ...assignmentsOf("loud", 200)];
  const hanging = worker.assign({ full: true, upsert, remove: [] }, T0).steps;
  expect(hanging.length).toBeGreaterThan(1);
  for (const quiet of assignmentsOf("quiet", 5)) {
    const id = quiet.task;
    const assigned = worker.assign({ full: false, upsert: [quiet], remove: [] }, T0);
    expect(assigned.steps).toMatchObject([{ kind: "create", spec: { task: id } }]);
    const created = worker.stepDone(id, "create", done, T0);
    expect(created.steps).toEqual([{ kind: "start", task: id }]);
    expect(worker.stepDone(id, "start", done, T0).reports).toMatchObject([{ state: "running" }]);
  }
});

test("a long message of an engine is cut, so that the reports of all tasks fit into one message", () => {
  const bench = new WorkerBench().list().assign(assignment());
  const refusal = fault("engine-refused", "X".repeat(5_000_000), "");
  bench.ended("create", { kind: "failed", fault: refusal });
  expect(bench.last.reports[0]?.message).toBe("X".repeat(MAX_MESSAGE_CHARACTERS));
});

describe("the restart policy after an exit", () => {
  test.each([
    { restart: NEVER, code: 0, state: "complete", message: "" },
    { restart: NEVER, code: 3, state: "failed", message: "exited with code 3" },
    { restart: ON_FAILURE, code: 0, state: "complete", message: "" },
    {
      restart: ON_FAILURE,
      code: 3,
      state: "running",
      message: "restarting in 10 s: exited with code 3",
    },
    {
      restart: ALWAYS,
      code: 0,
      state: "running",
      message: "restarting in 10 s: exited with code 0",
    },
    {
      restart: ALWAYS,
      code: 3,
      state: "running",
      message: "restarting in 10 s: exited with code 3",
    },
  ])("$restart.condition, exit code $code: $state", ({ restart, code, state, message }) => {
    const bench = new WorkerBench().running({ restart }).after(1_000).exits(code);
    const over = state !== "running";
    expect(bench.last.reports).toEqual([
      report({
        ...(state !== "complete" && { code: "exited" }),
        state: over ? (code === 0 ? "complete" : "failed") : "running",
        healthy: over ? null : false,
        pause: over ? null : "restart",
        attempts: 1,
        exitCode: code,
        message,
        startedAtMs: T0,
        finishedAtMs: over ? T0 + 1_000 : null,
      }),
    ]);
    expect(bench.steps).toEqual([]);
    expect(bench.last.wakeAtMs).toBe(over ? null : T0 + 11_000);
    expect(bench.worker.live()).toBe(over ? 0 : 1);
  });

  test("the engine's explanation of the exit is part of the message", () => {
    expect(new WorkerBench().running().exits(137, "out of memory").report.message).toBe(
      "restarting in 10 s: exited with code 137 (out of memory)",
    );
    expect(
      new WorkerBench().running({ restart: NEVER }).exits(137, "out of memory").report.message,
    ).toBe("exited with code 137 (out of memory)");
  });

  test("the restart waits for its delay", () => {
    const bench = new WorkerBench().running().exits(3);
    expect(bench.after(9_999).steps).toEqual([]);
    expect(bench.last.wakeAtMs).toBe(T0 + 10_000);
    expect(bench.after(1).steps).toEqual(["start"]);
    expect(bench.ended("start").last.reports).toEqual([
      report({
        code: "restarted",
        state: "running",
        attempts: 2,
        exitCode: 3,
        message: "restarted after a failure: exited with code 3",
        startedAtMs: T0 + 10_000,
      }),
    ]);
  });

  test("the wait doubles up to a minute, and starts again after a long run", () => {
    const bench = new WorkerBench().running();
    const waits = [0, 1, 2, 3, 4].map(() => {
      bench.exits(1);
      const waitMs = (bench.last.wakeAtMs ?? 0) - bench.now;
      bench.restarted();
      return waitMs;
    });
    expect(waits).toEqual([10_000, 20_000, 40_000, 60_000, 60_000]);
    bench.after(5_000).exits(1);
    expect((bench.last.wakeAtMs ?? 0) - bench.now).toBe(10_000);
  });

  test("the task fails after max_attempts restarts in a row", () => {
    const bench = new WorkerBench().running({ restart: { ...ALWAYS, maxAttempts: 3 } });
    for (let i = 0; i < 3; i++) bench.exits(3).restarted();
    expect(bench.report).toMatchObject({ state: "running", attempts: 4 });
    expect(bench.exits(3).report).toMatchObject({
      state: "failed",
      exitCode: 3,
      attempts: 4,
      message: "exited with code 3; gave up after 4 attempts in a row",
    });
    expect(bench.after(100_000).steps).toEqual([]);
  });

  test("a container that was not removed by orch counts as exited, and is created again", () => {
    const bench = new WorkerBench().running().seen("gone", { startedAtMs: T0 });
    expect(bench.report).toMatchObject({ healthy: false, exitCode: null });
    expect(bench.report.message).toBe(
      "restarting in 10 s: its container was removed, but not by orch",
    );
    expect(bench.after(10_000).steps).toEqual(["create"]);
    expect(bench.ended("create").steps).toEqual(["start"]);
    expect(bench.ended("start").report).toMatchObject({
      state: "running",
      healthy: null,
      attempts: 2,
    });
    expect(
      new WorkerBench().running({ restart: NEVER }).seen("gone", { startedAtMs: T0 }).report,
    ).toMatchObject({
      state: "failed",
      message: "its container was removed, but not by orch",
    });
  });

  test("an exit that an event and a list report counts once", () => {
    const bench = new WorkerBench().running().after(1_000).exits(3);
    const exit = status("exited", { exitCode: 3, startedAtMs: T0, finishedAtMs: bench.now });
    bench.list(exit);
    expect(bench.last.reports).toEqual([]);
    bench.restarted();
    expect(bench.list(exit).last.reports).toEqual([]);
    expect(bench.report).toMatchObject({ state: "running", healthy: null, attempts: 2 });
  });

  test("a list that is older than an exit does not revive the run", () => {
    const bench = new WorkerBench().running().after(1_000).exits(3);
    bench.list(status("running", { startedAtMs: T0 }));
    expect(bench.report.healthy).toBe(false);
    expect(bench.after(10_000).steps).toEqual(["start"]);
  });

  test("the wait does not get longer if the clock is set back", () => {
    const bench = new WorkerBench().running().exits(3).after(-500_000);
    expect(bench.last.wakeAtMs).toBe(bench.now + 10_000);
    expect(bench.after(10_000).steps).toEqual(["start"]);
  });
});

describe("an engine that fails", () => {
  test.each([
    { step: "create", outcome: imageMissing, message: "There is no image x. Pull it." },
    { step: "create", outcome: refused, message: "Port 80/tcp is in use. Publish another." },
    { step: "start", outcome: refused, message: "Port 80/tcp is in use. Publish another." },
  ] as const)(
    "a task that has never run is rejected if its $step fails with $outcome.fault.code",
    ({ step, outcome, message }) => {
      const bench = new WorkerBench().list().assign(assignment());
      if (step === "start") bench.ended("create");
      bench.ended(step, outcome);
      expect(bench.report).toMatchObject({ state: "rejected", message, finishedAtMs: T0 });
      expect(bench.steps).toEqual([]);
    },
  );

  test("is quoted in one line of plain text", () => {
    const reason = fault("engine-refused", "No such\n\u001b[31mimage\u001b[0m", "");
    const bench = new WorkerBench().list().assign(assignment());
    bench.ended("create", { kind: "failed", fault: reason });
    expect(bench.report).toMatchObject({ state: "rejected", message: "No such image" });
  });

  test.each(["create", "start"] as const)(
    "a %s that the engine does not answer is repeated, with growing waits",
    (step) => {
      const bench = new WorkerBench().list().assign(assignment());
      if (step === "start") bench.ended("create");
      const { state } = bench.report;
      const startedAtMs = step === "start" ? bench.now : null;
      const waits = [0, 1, 2, 3, 4, 5, 6].map(() => {
        bench.ended(step, unavailable);
        const waitMs = (bench.last.wakeAtMs ?? 0) - bench.now;
        expect(bench.after(waitMs).steps).toEqual([step]);
        return waitMs;
      });
      expect(waits).toEqual([1_000, 2_000, 4_000, 8_000, 16_000, 30_000, 30_000]);
      expect(bench.report).toEqual(
        report({
          code: "other",
          state,
          isFailing: true,
          startedAtMs,
          message: "Docker does not answer; trying again. Start it.",
        }),
      );
      expect(bench.ended(step).report.message).toBe("");
      if (step === "create") bench.ended("start");
      expect(bench.report).toMatchObject({ state: "running", isFailing: false });
    },
  );

  test("after a reconnect, a step that was not answered is repeated immediately", () => {
    const bench = new WorkerBench().list().assign(assignment()).ended("create", unavailable);
    expect(bench.list().steps).toEqual(["create"]);
  });

  test("a refused restart is repeated without end, because the program has not failed", () => {
    const bench = new WorkerBench().running({ restart: { ...ALWAYS, maxAttempts: 1 } }).exits(3);
    bench.after(10_000).ended("start", refused);
    expect(bench.report).toMatchObject({ state: "running", healthy: false, attempts: 2 });
    expect(bench.report.message).toBe("restarting in 20 s: Port 80/tcp is in use");
    // The container may be missing, so the next step is a create.
    expect(bench.after(20_000).steps).toEqual(["create"]);
    bench.ended("create").ended("start", refused);
    expect(bench.report).toMatchObject({ state: "running", healthy: false, attempts: 3 });
    expect(bench.report.message).toBe("restarting in 40 s: Port 80/tcp is in use");
  });

  test("a task that fails again and again says so, and keeps the reason when it is stopped", () => {
    const bench = new WorkerBench().running({ restart: { ...ALWAYS, delayMs: 0 } });
    const failing: boolean[] = [];
    for (let i = 0; i < 12; i++) {
      bench.exits(3);
      failing.push(bench.report.isFailing);
      bench.after(60_000).ended("start");
      expect(bench.report.isFailing).toBe(false);
    }
    expect(failing.indexOf(true)).toBe(4);
    expect(failing.slice(4)).not.toContain(false);
    bench.exits(3).assign(assignment({ desired: "stopped" }));
    expect(bench.report).toMatchObject({ state: "stopped", isFailing: true });
    expect(bench.report.message).toContain("exited with code 3");
  });

  test("a task that ends without an error again and again is not failing", () => {
    const bench = new WorkerBench().running({ restart: { ...ALWAYS, delayMs: 0 } });
    for (let i = 0; i < 8; i++) bench.exits(0).after(60_000).ended("start");
    expect(bench.exits(0).report).toMatchObject({ healthy: false, isFailing: false });
  });
});

test("only wanted tasks are created or started, and only tasks that may run are stopped", () => {
  const cells = Object.entries(STEPS).flatMap(([goal, row]) =>
    Object.entries(row).map(([container, step]) => ({ goal, container, step })),
  );
  const goalsOf = (kind: string): ReadonlySet<string> =>
    new Set(cells.filter(({ step }) => step === kind).map(({ goal }) => goal));
  expect(goalsOf("create")).toEqual(new Set(["run", "prepare"]));
  expect(goalsOf("start")).toEqual(new Set(["run"]));
  const stops = cells.filter(({ step }) => step === "stop");
  expect(new Set(stops.map(({ container }) => container))).toEqual(new Set(["running", "unknown"]));
  const removes = cells.filter(({ step }) => step === "remove");
  expect(removes.map(({ goal, container }) => `${goal} ${container}`)).toEqual([
    "stop created",
    "remove uncertain",
    "remove created",
    "remove exited",
  ]);
});
