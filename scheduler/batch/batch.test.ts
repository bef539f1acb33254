import * as fc from "fast-check";
import { expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { jobView } from "../../node/core/views/jobs/job.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { every } from "../../test/fixtures/calendar.ts";
import { serviceSpec, TestCluster } from "../../test/fixtures/cluster.ts";
import { schedule } from "../schedule.ts";
import { MAX_OPEN_RUNS } from "../../state/services/timetable.ts";

function work(changes: Partial<ServiceSpec>): ServiceSpec {
  const restart = { condition: "none", delayMs: 0, maxAttempts: null, windowMs: 5000 } as const;
  return serviceSpec("work", { type: "batch", restart, ...changes });
}

class Batch extends TestCluster {
  constructor(changes: Partial<ServiceSpec>) {
    super();
    this.admit("a", "b", "c");
    this.put("j", work(changes));
    this.settle();
  }

  after(seconds: number): void {
    this.now += seconds * 1000;
    this.settle();
  }

  end(state: "complete" | "failed"): void {
    for (const task of this.live("j")) this.report(task, state);
    this.settle();
  }

  get runs(): string {
    const runs = this.state.timetable("j", "work")?.runs ?? [];
    return runs.map(({ number, state }) => `${number} ${state}`).join(", ");
  }

  get status(): string {
    return jobView(this.state, present(this.state.jobs.get("j"), "the job")).status;
  }
}

test("batch work is done once, and again when the service changes", () => {
  const cluster = new Batch({ replicas: 2 });
  cluster.end("complete");
  cluster.after(1_000_000);
  expect(cluster.status).toBe("complete");
  cluster.put("j", work({ replicas: 2, image: "other" }));
  expect(cluster.status).toBe("pending");
  cluster.settle();
  expect(cluster.live("j")).toHaveLength(2);
  cluster.end("failed");
  cluster.after(1000);
  expect(cluster.status).toBe("failed");
});

test("a global job runs on a new node, but not again on a node that was away for long", () => {
  const cluster = new Batch({ type: "system-batch" });
  cluster.end("complete");
  cluster.liveness("a", "down");
  cluster.after(1_000_000);
  cluster.liveness("a", "ready");
  cluster.admit("d");
  cluster.settle();
  expect(cluster.live("j").map(({ node }) => node)).toEqual(["id-d"]);
});

test.each([100, 99_000])("a deadline covers lost and pending tasks (%d)", (cpuMilli) => {
  const restart = { condition: "on-failure", delayMs: 0, maxAttempts: 1, windowMs: 0 } as const;
  const reservations = { cpuMilli, memoryMib: 0, diskMib: 0 };
  const cluster = new Batch({ deadlineMs: 10_000, reservations, restart });
  cluster.after(6);
  cluster.liveness(cluster.task("j", "work", 1).node?.slice(3) ?? "a", "down");
  cluster.after(3);
  expect(cluster.live("j")).toHaveLength(1);
  cluster.after(1);
  expect([cluster.status, cluster.live("j")]).toEqual(["failed", []]);
});

test.each([
  ["skip", "1 running", "1 complete"],
  ["wait", "1 running", "1 complete, 2 running"],
  ["replace", "1 replaced, 2 running", "1 replaced, 2 complete"],
  ["allow", "1 running, 2 running", "1 complete, 2 complete"],
] as const)("the overlap rule %s", (overlap, during, afterwards) => {
  const cluster = new Batch({ schedule: every(10, { overlap }) });
  expect(cluster.live("j")).toEqual([]);
  cluster.after(10);
  cluster.after(10);
  expect(cluster.runs).toBe(during);
  cluster.end("complete");
  expect(cluster.runs).toBe(afterwards);
});

test.each([
  ["run", "1 complete"],
  ["skip", ""],
] as const)("missed runs with the rule %s", (missed, runs) => {
  const cluster = new Batch({ schedule: every(1000, { missed }) });
  cluster.after(50_500);
  cluster.end("complete");
  expect(cluster.runs).toBe(runs);
});

test("an update lets a run finish, and a failed run degrades the job until one succeeds", () => {
  const cluster = new Batch({ schedule: every(10) });
  cluster.after(10);
  cluster.put("j", work({ schedule: every(10), image: "other" }));
  cluster.settle();
  expect(cluster.live("j").map(({ spec }) => spec.image)).toEqual(["nginx:1"]);
  cluster.end("failed");
  expect(cluster.status).toBe("degraded");
  cluster.after(10);
  expect(cluster.live("j").map(({ spec }) => spec.image)).toEqual(["other"]);
  cluster.end("complete");
  expect(cluster.status).toBe("running");
});

test("a stopped schedule makes up for nothing, and a removed job leaves no timetable", () => {
  const cluster = new Batch({ schedule: every(10) });
  cluster.after(10);
  cluster.apply({ kind: "job-stop", job: "j", service: null });
  cluster.after(35);
  cluster.apply({ kind: "job-start", job: "j", service: null });
  cluster.settle();
  expect([cluster.runs, cluster.live("j")]).toEqual(["1 stopped", []]);
  cluster.apply({ kind: "job-remove", job: "j", force: true });
  cluster.settle();
  expect(cluster.state.timetable("j", "work")).toBeUndefined();
});

test("each run begins once and the history is bounded, even if old plans are applied again", async () => {
  const overlaps = fc.constantFrom("skip", "wait", "replace", "allow");
  const steps = fc.array(fc.tuple(fc.nat(15), fc.boolean()), { maxLength: 20, size: "max" });
  await fc.assert(
    fc.property(overlaps, steps, (overlap, list) => {
      const cluster = new Batch({ replicas: 2, schedule: every(10, { overlap }) });
      for (const [seconds, ends] of list) {
        cluster.now += seconds * 1000;
        const { actions } = schedule(cluster.state, cluster.now, 100, cluster.passOptions);
        cluster.settle();
        if (ends) cluster.end("complete");
        expect(cluster.apply({ kind: "plan", actions })).toMatchObject({ changed: false });
        const live = cluster.live("j").length;
        expect(live).toBeLessThanOrEqual(overlap === "allow" ? 2 * MAX_OPEN_RUNS : 2);
        expect(cluster.state.tasks.size - live).toBeLessThanOrEqual(2 * 3);
      }
      const runs = cluster.events.filter(
        ({ message }) => typeof message === "string" && message.endsWith("begins"),
      );
      expect(cluster.events.filter(({ to }) => to === "assigned")).toHaveLength(2 * runs.length);
      expect(runs.length).toBeLessThanOrEqual((cluster.now - 1_000_000) / 10_000);
    }),
    { numRuns: 50 },
  );
});

test("a restart of the job or of a task does completed work again", () => {
  const cluster = new Batch({ deadlineMs: 10_000 });
  cluster.end("complete");
  cluster.after(60);
  cluster.apply({ kind: "task-restart", task: cluster.task("j", "work", 1).id });
  cluster.settle();
  expect(cluster.live("j")).toHaveLength(1);
  cluster.end("complete");
  cluster.after(60);
  cluster.apply({ kind: "job-restart", job: "j", service: null, ifVersion: null });
  cluster.settle();
  expect(cluster.live("j")).toHaveLength(1);
});
