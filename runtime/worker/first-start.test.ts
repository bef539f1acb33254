import { describe, expect, test } from "vitest";
import { VOLUME } from "../../test/fixtures/maintenance.ts";
import { assignment, NEVER, status, T0, WorkerBench } from "../../test/fixtures/worker-bench.ts";

const FAILS = { startedAtMs: T0, health: "unhealthy", message: "exit code 2" } as const;
const PASSES = { startedAtMs: T0, health: "healthy" } as const;
const WITH_DATA = { container: { ...assignment().container, volumes: [VOLUME] } };
const DEADLINE_MS = 600_000;

function begun(): WorkerBench {
  return new WorkerBench().running(WITH_DATA);
}

describe.each<[string, () => WorkerBench]>([
  ["a first import", () => begun().after(25_000).seen("running", FAILS)],
  [
    "a volume that only the image declares",
    () => new WorkerBench().running().seen("running", { ...FAILS, hasVolumes: true }),
  ],
  [
    "a recovery from a crash",
    () => {
      const bench = begun().seen("running", PASSES).after(3_600_000).exits(137).restarted();
      return bench.seen("running", { ...FAILS, startedAtMs: bench.now });
    },
  ],
  [
    "a recovery from a loss of power",
    () => {
      const bench = begun().seen("running", PASSES).after(3_600_000).reborn();
      bench.list(status("exited", { startedAtMs: T0, exitCode: 255 })).granted(10_000);
      return bench.seen("running", { ...FAILS, startedAtMs: bench.now }).ended("start");
    },
  ],
  [
    "a restart of the node",
    () => begun().seen("running", FAILS).after(60_000).reborn().list(status("running", FAILS)),
  ],
  [
    "a node that has lost its folder",
    () => new WorkerBench().list(status("running", FAILS)).assign(assignment(WITH_DATA)),
  ],
])("failed checks with %s", (_, failing) => {
  test("stop nothing until the deadline, and are reported", () => {
    const bench = failing();
    expect(bench.steps).toEqual([]);
    expect(bench.report).toMatchObject({ healthy: false, code: "not-healthy-yet" });
    expect(bench.report.message).toMatch(/10 minutes.*exit code 2/);
    const deadlineMs = (bench.report.startedAtMs ?? 0) + DEADLINE_MS;
    expect(bench.last.wakeAtMs).toBe(deadlineMs);
    expect(bench.after(deadlineMs - bench.now - 1).steps).toEqual([]);
    expect(bench.after(1).steps).toEqual(["stop"]);
    bench.exits(137).ended("stop").restarted();
    bench.seen("running", { ...PASSES, startedAtMs: bench.now });
    expect(bench.report.message).toContain("may be incomplete");
  });

  test("count again once a check has passed", () => {
    const bench = failing();
    const { startedAtMs } = bench.report;
    expect(bench.seen("running", { ...PASSES, startedAtMs }).report.healthy).toBe(true);
    bench.reborn().list(status("running", { ...FAILS, startedAtMs }));
    expect(bench.steps).toEqual(["stop"]);
    expect(bench.report.message).toBe("its health check fails: exit code 2");
  });

  test("do not delay an ordered stop, which warns", () => {
    const bench = failing().assign(assignment({ desired: "stopped" }));
    expect(bench.steps).toEqual(["stop"]);
    expect(bench.ended("stop").report.message).toContain("may be incomplete");
  });
});

test("a date that was set ahead before a restart of the node does not end the wait", () => {
  const bench = begun().seen("running", FAILS).reborn().after(3_600_000);
  expect(bench.list(status("running", FAILS)).steps).toEqual([]);
  expect(bench.after(DEADLINE_MS).steps).toEqual(["stop"]);
});

test("a task that only reads its volume is not spared", () => {
  const container = { ...WITH_DATA.container, volumes: [{ ...VOLUME, readOnly: true }] };
  expect(new WorkerBench().running({ container }).seen("running", FAILS).steps).toEqual(["stop"]);
});

test("a task that never restarts becomes unhealthy at the deadline, and runs on", () => {
  const bench = new WorkerBench().running({ ...WITH_DATA, restart: NEVER }).seen("running", FAILS);
  expect(bench.after(DEADLINE_MS).steps).toEqual([]);
  expect(bench.report.message).toBe("its health check fails: exit code 2");
});

test("the end of a lease does not wait, and warns", () => {
  const bench = new WorkerBench().granted(10_000).running({ ...WITH_DATA, leased: true });
  expect(bench.seen("running", FAILS).after(10_000).steps).toEqual(["stop"]);
  expect(bench.ended("stop").report.message).toContain("may be incomplete");
});

test.for<[string, (bench: WorkerBench) => WorkerBench]>([
  ["returns after the stop", (bench) => bench.after(10_000).exits(137).ended("stop")],
  ["returns during the stop", (bench) => bench.after(10_000).granted(10_000).ended("stop")],
  [
    "ends before a new process has heard of the manager",
    (bench) => bench.reborn().list(status("running", FAILS)).ended("stop"),
  ],
  [
    "ends while only the watchdog runs",
    (bench) => bench.reborn().list(status("exited", { startedAtMs: T0, exitCode: 137 })),
  ],
])("the manager learns of a cut-off start if the lease %s", ([, lapse]) => {
  const bench = new WorkerBench().granted(10_000);
  bench.running({ ...WITH_DATA, leased: true }).seen("running", FAILS);
  expect(lapse(bench).granted(10_000).report.wasCutOff).toBe(true);
});

const ENDED = { startedAtMs: T0, exitCode: 137 } as const;

describe.each<[string, (bench: WorkerBench) => WorkerBench]>([
  ["its engine's restart", (bench) => bench.seen("exited", { ...ENDED, isInterrupted: true })],
  [
    "a loss of power",
    (bench) => bench.reborn().list(status("exited", { ...ENDED, exitCode: 255 })),
  ],
  [
    "a lack of memory",
    (bench) => bench.seen("exited", { ...ENDED, exitCode: 1, isOutOfMemory: true }),
  ],
  ["`docker kill`", (bench) => bench.seen("exited", ENDED)],
  ["`docker rm`", (bench) => bench.seen("gone", { startedAtMs: T0 })],
])("a run that ends by %s", (_, end) => {
  test.for(["starting", "unhealthy"] as const)("is cut off while it is %s", (health) => {
    const bench = begun();
    bench.seen("running", { ...FAILS, health });
    end(bench).after(60_000);
    // The next run may pass before the node has heard of the manager.
    bench.seen("running", { ...PASSES, startedAtMs: bench.now });
    expect(bench.report.wasCutOff).toBe(true);
  });

  test("is not cut off after a passed check, or without data", () => {
    const benches = [
      begun().seen("running", PASSES),
      new WorkerBench().running().seen("running", FAILS),
    ];
    for (const bench of benches) expect(end(bench).after(1).report.wasCutOff).toBeUndefined();
  });
});

test("a program that ends by itself, as when its database is not up yet, is not cut off", () => {
  expect(begun().seen("running", FAILS).exits(1).report.wasCutOff).toBeUndefined();
});

test("an import is cut off although earlier runs have ended by themselves", () => {
  const bench = begun();
  const start = () => bench.seen("running", { health: "starting", startedAtMs: bench.now });
  start().exits(1).restarted();
  start().seen("exited", { startedAtMs: bench.now, isInterrupted: true });
  expect(bench.report.wasCutOff).toBe(true);
});

test("two restarts of the engine in a row raise no doubt about data that has worked", () => {
  const bench = begun().seen("running", PASSES).after(60_000).exits(137).restarted();
  bench.seen("running", { health: "starting", startedAtMs: bench.now });
  bench.seen("exited", { startedAtMs: bench.now, isInterrupted: true });
  expect(bench.report.wasCutOff).toBeUndefined();
});
