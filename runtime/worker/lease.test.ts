import { describe, expect, it } from "vitest";
import { LEASE_MS, LEASE_START_MS } from "../../state/nodes/lease.ts";
import {
  assignment,
  WorkerBench,
  status,
  task,
  T0,
  unavailable,
} from "../../test/fixtures/worker-bench.ts";

const LEASED = { leased: true } as const;

/** Runs a leased task under a new lease. */
function leased(): WorkerBench {
  const bench = new WorkerBench().list();
  return bench.granted(LEASE_MS).assign(assignment(LEASED)).ended("create").ended("start");
}

describe("a leased task", () => {
  it("is neither created nor started without a lease", () => {
    const bench = new WorkerBench().list().assign(assignment(LEASED));
    expect(bench.steps).toEqual([]);
    expect(bench.worker.needsLease).toBe(true);
    bench.granted(LEASE_MS);
    expect(bench.steps).toEqual(["create"]);
    bench.ended("create");
    expect(bench.steps).toEqual(["start"]);
    bench.ended("start");
    expect(bench.report).toMatchObject({ state: "running", attempts: 1 });
  });

  it("is not started if more than half of the lease is over", () => {
    const bench = new WorkerBench()
      .list()
      .granted(LEASE_START_MS - 1)
      .assign(assignment(LEASED));
    bench.ended("create");
    expect(bench.steps).toEqual([]);
    bench.granted(LEASE_MS);
    expect(bench.steps).toEqual(["start"]);
  });

  it("is stopped exactly when the lease expires, and started again with the next one", () => {
    const bench = leased();
    expect(bench.last.wakeAtMs).toBe(T0 + LEASE_MS);
    bench.after(LEASE_MS - 1);
    expect(bench.steps).toEqual([]);
    bench.after(1);
    expect(bench.last.steps).toEqual([{ kind: "stop", task, graceMs: 3_000 }]);
    bench.exits(143).ended("stop");
    expect(bench.report).toMatchObject({ state: "running", healthy: false, exitCode: 143 });
    expect(bench.report.message).toContain("its lease expired");
    expect(bench.worker.lacksLease).toBe(true);
    bench.after(60_000);
    expect(bench.steps, "there is no start without a lease").toEqual([]);
    bench.granted(LEASE_MS);
    expect(bench.steps).toEqual(["start"]);
    bench.ended("start");
    expect(bench.report).toMatchObject({ healthy: null, attempts: 2, message: "" });
    expect(bench.worker.lacksLease).toBe(false);
  });

  it("keeps running while the lease is renewed, and a late renewal does not shorten it", () => {
    const bench = leased()
      .after(5_000)
      .granted(LEASE_MS)
      .granted(1_000)
      .after(LEASE_MS - 1);
    expect(bench.steps).toEqual([]);
    bench.after(1);
    expect(bench.steps).toEqual(["stop"]);
  });

  it("does not count as complete if it ends because it was stopped", () => {
    const restart = { condition: "on-failure", delayMs: 500, maxAttempts: 0, windowMs: 0 } as const;
    const bench = new WorkerBench().list().granted(LEASE_MS);
    bench
      .assign(assignment({ ...LEASED, restart }))
      .ended("create")
      .ended("start");
    bench.after(LEASE_MS).exits(0).ended("stop");
    expect(bench.report).toMatchObject({ state: "running", healthy: false });
    bench.granted(LEASE_MS);
    expect(bench.steps).toEqual(["start"]);
  });

  it("has not failed if its watchdog ended it while this process was suspended", () => {
    const restart = { condition: "none", delayMs: 0, maxAttempts: 0, windowMs: 0 } as const;
    const bench = new WorkerBench().list().granted(LEASE_MS);
    bench
      .assign(assignment({ ...LEASED, restart }))
      .ended("create")
      .ended("start");
    bench.now += 20_000;
    bench.exits(143);
    expect(bench.report).toMatchObject({ state: "running", healthy: false });
  });

  it("is stopped again after a short wait if the engine did not answer", () => {
    const bench = leased().after(LEASE_MS);
    for (let i = 0; i < 20; i++) {
      bench.ended("stop", unavailable);
      bench.after(250);
      expect(bench.steps).toEqual(["stop"]);
    }
  });

  it("is restarted by its policy if it crashes under a lease", () => {
    const bench = leased();
    bench.exits(1);
    expect(bench.report.message).toMatch(/^restarting in/);
  });

  it("keeps running through a restart of the node's process if the lease is still valid", () => {
    const bench = leased();
    bench.reborn(T0 + LEASE_MS).list(status("running", { startedAtMs: T0 }));
    expect(bench.steps).toEqual([]);
    bench.after(LEASE_MS);
    expect(bench.steps).toEqual(["stop"]);
  });

  // The data folder may have gone back to a copy from before the task was told to stop.
  it.each([
    ["is gone", []],
    ["has ended", [status("exited", { exitCode: 143, startedAtMs: T0, finishedAtMs: T0 })]],
    ["never started", [status("created")]],
  ])("is not started under the lease of an earlier process if its container %s", (_, found) => {
    const bench = leased()
      .reborn(T0 + LEASE_MS)
      .list(...found);
    for (let waitedMs = 0; waitedMs < LEASE_START_MS - 500; waitedMs += 500) {
      if (bench.steps.includes("create")) bench.ended("create");
      expect(bench.steps).not.toContain("start");
      bench.after(500);
    }
    expect(bench.granted(2 * LEASE_MS).steps).toEqual(["start"]);
  });

  it("counts as stopped only after a stop, if the node has lost its memory of it", () => {
    const bench = new WorkerBench().list().assign(assignment({ ...LEASED, desired: "stopped" }));
    expect(bench.steps).toEqual(["stop"]);
    expect(bench.ended("stop").report.state).toBe("stopped");
  });

  it("is stopped immediately by a process without a lease", () => {
    const bench = leased().reborn(0);
    bench.list(status("running", { startedAtMs: T0 }));
    expect(bench.steps).toEqual(["stop"]);
  });

  it("is remembered without an assignment until its container is gone, and ended by the next process", () => {
    const bench = leased().full();
    expect(bench.steps).toEqual(["stop"]);
    bench.reborn(0).list(status("running", { startedAtMs: T0 }));
    expect(bench.steps, "the new process has no assignments yet").toEqual(["stop"]);
    expect(bench.last.lease?.tasks, "the watchdog need not wait").toMatchObject([
      { task, untilMs: 0 },
    ]);
    bench.ended("stop").ended("remove");
    expect(bench.memory?.ending).toEqual([]);
    expect(bench.worker.isIdle).toBe(true);
  });
});

describe("the tasks that the watchdog knows", () => {
  it("include a task from before its start until its container is gone", () => {
    const bench = new WorkerBench().list().granted(LEASE_MS).assign(assignment(LEASED));
    const guarded = {
      untilMs: T0 + LEASE_MS,
      tasks: [{ task, graceMs: 3_000, untilMs: T0 + LEASE_MS }],
    };
    expect(bench.last.lease).toEqual(guarded);
    expect(bench.steps).toEqual(["create"]);
    bench.ended("create").ended("start");
    bench.granted(LEASE_MS + 1_000);
    const untilMs = T0 + LEASE_MS + 1_000;
    expect(bench.last.lease).toEqual({ untilMs, tasks: [{ task, graceMs: 3_000, untilMs }] });
    bench.full().after(5_000).granted(LEASE_MS);
    const later = { untilMs: T0 + 5_000 + LEASE_MS, tasks: [{ task, graceMs: 3_000, untilMs }] };
    expect(bench.last.lease, "a renewal does not apply to a task that must end").toEqual(later);
    bench.ended("stop");
    expect(bench.last.lease, "the container still exists").toBeNull();
    bench.ended("remove");
    expect(bench.last.lease?.tasks).toEqual([]);
  });

  it("do not include tasks that need no lease", () => {
    const bench = new WorkerBench().list().assign(assignment()).ended("create").ended("start");
    bench.granted(LEASE_MS);
    expect(bench.last.lease).toBeNull();
    expect(bench.worker.needsLease).toBe(false);
    bench.after(2 * LEASE_MS);
    expect(bench.steps).toEqual([]);
  });
});
