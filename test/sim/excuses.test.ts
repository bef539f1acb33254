import { expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { RollingCluster } from "../fixtures/rolling-cluster.ts";
import { watchVersions } from "../fixtures/version-changes.ts";
import { mayStillRoll } from "./convergence.ts";

/** Stops a task, and returns what the checker would say if an update had done that. */
function complaints(cluster: RollingCluster, hasTurn: boolean): string {
  const { id: task } = cluster.task("j", "web", 1);
  const version = cluster.state.jobs.get("j")?.version ?? 0;
  const check = watchVersions(cluster.state, { kind: "plan", actions: [] });
  // `apply` spares a task that works.
  cluster.report(cluster.task("j", "web", 1), "running", { healthy: false });
  if (hasTurn)
    cluster.apply({ kind: "plan", actions: [{ kind: "retire", task, version, promised: 0 }] });
  else cluster.apply({ kind: "task-restart", task });
  return check().join();
}

test.each([
  [4_000, /^$/],
  [5_000, /cannot go back/],
])("a stop %i ms after a restart, with no way back, is judged as %s", (ranMs, verdict) => {
  const cluster = new RollingCluster({ replicas: 1 });
  cluster.report(cluster.task("j", "web", 1), "running", { attempts: 2, startedAtMs: cluster.now });
  cluster.update("v2");
  cluster.now += ranMs;
  expect(complaints(cluster, true)).toMatch(verdict);
});

test("a task on trial that serves its slot alone must have its turn", () => {
  const cluster = new RollingCluster({ replicas: 1, update: { order: "stop-first" } });
  cluster.update("v2");
  cluster.run(2);
  expect(cluster.task("j", "web", 1)).toMatchObject({ trial: "alone", state: "running" });
  cluster.update("v3");
  expect(complaints(cluster, false)).toMatch(/outside a rollout/);
});

test.each(["start-first", "stop-first"] as const)(
  "a %s rollout whose new task has crashed must end",
  (order) => {
    const cluster = new RollingCluster({ update: { order } });
    cluster.update("v2", { command: ["exit", "1"] });
    cluster.run(2);
    const fresh = cluster.live("j").find(({ version }) => version === 2);
    const task = present(fresh, "a new task runs");
    cluster.report(task, "running", { healthy: false, pause: "restart" });
    const job = present(cluster.state.jobs.get("j"), "there is a job");
    expect(mayStillRoll(cluster.state, job, task.spec)).toBe(false);
  },
);
