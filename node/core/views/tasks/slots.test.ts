import * as fc from "fast-check";
import { expect, test } from "vitest";
import { present } from "../../../../lib/assert.ts";
import { isTerminal } from "../../../../state/tasks/task.ts";
import { serviceSpec, TestCluster } from "../../../../test/fixtures/cluster.ts";
import { explainsEmptySlot } from "./empty-slot.ts";
import { jobView } from "../jobs/job.ts";
import { taskView } from "./task.ts";

function placed(): TestCluster {
  const cluster = new TestCluster();
  cluster.admit("a");
  cluster.put("j", serviceSpec("s", { replicas: 3 }));
  cluster.pass();
  return cluster;
}

const step = fc.record({
  slot: fc.integer({ min: 1, max: 3 }),
  state: fc.constantFrom(
    "preparing",
    "starting",
    "running",
    "running",
    "rejected",
    "failed",
    "complete",
  ),
  pause: fc.constantFrom(null, null, "restart", "order", "unseen"),
  healthy: fc.constantFrom(null, true, false),
  waitMs: fc.constantFrom(0, 60_000),
});

test("whatever workers report, every slot is listed, and the figures agree with the message", async () => {
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 20, size: "max" }), (steps) => {
      const cluster = placed();
      const { state } = cluster;
      for (const { slot, state: reported, waitMs, ...changes } of steps) {
        cluster.now += waitMs;
        cluster.pass();
        cluster.report(cluster.task("j", "s", slot), reported, changes);
        const rows = state
          .tasksOfJob("j")
          .filter((task) => !isTerminal(task.state) || explainsEmptySlot(state, task))
          .map((task) => taskView(state, task));
        expect(rows.map((row) => row.slot).toSorted()).toEqual(["j.s.1", "j.s.2", "j.s.3"]);
        expect(rows.filter((row) => row.state === "preparing" && row.message === "")).toEqual([]);
        const running = rows.filter((row) => row.state === "running" && row.pause === null).length;
        const [service] = jobView(state, present(state.jobs.get("j"), "the job exists")).services;
        const missing = Number(/(\d) of 3 not running/.exec(service?.message ?? "")?.[1] ?? 0);
        expect([service?.running, 3 - missing]).toEqual([running, running]);
      }
    }),
  );
});

test("a task that is preparing says what it does, and why the one before it failed", () => {
  const cluster = placed();
  cluster.report(cluster.task("j", "s", 1), "rejected", { message: "no such image" });
  cluster.now += 60_000;
  cluster.pass();
  cluster.report(cluster.task("j", "s", 1), "preparing");
  expect(taskView(cluster.state, cluster.task("j", "s", 1)).message).toMatch(
    /nginx:1.*no such image/,
  );
});
