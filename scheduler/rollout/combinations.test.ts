import { expect, test } from "vitest";
import type { ServiceSpec } from "../../state/spec.ts";
import { serviceSpec } from "../../test/fixtures/cluster.ts";
import { RollingCluster } from "../../test/fixtures/rolling-cluster.ts";

const J = { job: "j", ifVersion: null } as const;
const STEP = "web.pre-start-1";
const STOP_FIRST = { update: { order: "stop-first" } } as const;
const NOWHERE = { constraints: [{ attribute: "node.name", operator: "==", value: "z" }] } as const;

function after(service: string, condition: "started" | "completed"): Partial<ServiceSpec> {
  return { dependsOn: [{ service, condition, isRequired: true, restarts: true }] };
}

function step(image: string, replicas = 1): ServiceSpec {
  const restart = { ...serviceSpec(STEP).restart, condition: "none" } as const;
  return serviceSpec(STEP, { image, replicas, restart });
}

function restartTask(cluster: RollingCluster, service: string, slot: number): void {
  cluster.apply({ kind: "task-restart", task: cluster.task("j", service, slot).id });
  cluster.run(10);
}

test.each(["web", "side"])(
  "a task of %s returns while a failed migration holds an update",
  (name) => {
    const cluster = new RollingCluster();
    const options = { networkMode: "service:web" };
    const side = serviceSpec("side", { ...after("web", "started"), options });
    for (const [image, end] of [
      ["v1", "complete"],
      ["v2", "failed"],
    ] as const) {
      cluster.update(image, after(STEP, "completed"), step(image), side);
      cluster.run(1);
      cluster.report(cluster.task("j", STEP, 1), end);
      cluster.run(30);
    }
    restartTask(cluster, name, 1);
    expect(cluster.images).toBe("v1 v1 v1");
    expect(cluster.live("j").filter(({ state }) => state === "running")).toHaveLength(4);
  },
);

test("a rollback to a version that no longer works pauses, and does not spread it", () => {
  const cluster = new RollingCluster();
  cluster.update("missing");
  cluster.run(20);
  cluster.apply({ ...J, kind: "job-rollback", to: 2 });
  cluster.run(20);
  restartTask(cluster, "web", 3);
  expect(cluster).toMatchObject({ images: "v1 v1 v1", rollout: { state: "paused" } });
  const { ids } = cluster;
  cluster.apply({ ...J, kind: "job-rollback", to: null });
  cluster.run(20);
  expect(cluster).toMatchObject({ ids, rollout: { state: "done" } });
});

test("a user's rollback does not restart a service that only waited for the update", () => {
  const cluster = new RollingCluster({ update: { failureAction: "pause" } });
  const front = serviceSpec("front", after("web", "started"));
  cluster.update("v1", {}, front);
  cluster.run(10);
  const { ids } = cluster;
  cluster.update("dies", {}, front);
  cluster.run(10);
  cluster.apply({ ...J, kind: "job-rollback", to: null });
  cluster.run(20);
  expect(cluster.ids).toEqual(ids);
});

test("scaling up from 0 runs the steps of pre_start first", () => {
  const cluster = new RollingCluster({ replicas: 0 });
  cluster.update("v1", after(STEP, "completed"), step("v1", 0));
  cluster.apply({ ...J, kind: "job-scale", replicas: { web: 2 } });
  cluster.run(1);
  const running = cluster.live("j").filter(({ state }) => state === "running");
  expect(running).toMatchObject([{ service: STEP }]);
});

test("a service that was rolled back does not wait for the migration of the failed version", () => {
  const cluster = new RollingCluster();
  cluster.update("v1", after(STEP, "completed"), step("v1"));
  cluster.run(1);
  cluster.report(cluster.task("j", STEP, 1), "complete");
  cluster.run(30);
  const more = { ...after(STEP, "completed"), replicas: 4, progressDeadlineMs: 15_000 };
  cluster.update("v2", more, { ...step("v2"), ...NOWHERE });
  cluster.run(30);
  expect(cluster.rollout).toMatchObject({ kind: "rollback", state: "done" });
  restartTask(cluster, "web", 1);
  expect(cluster.task("j", "web", 1).state).toBe("running");
});

/** Returns a cluster whose single stop-first replica runs after its first migration. */
function migrated(): RollingCluster {
  const cluster = new RollingCluster({ ...STOP_FIRST, replicas: 1, progressDeadlineMs: 20_000 });
  cluster.update("v1", after(STEP, "completed"), step("v1"));
  migrate(cluster, 30);
  return cluster;
}

function migrate(cluster: RollingCluster, thenSeconds: number): void {
  cluster.run(1);
  cluster.report(cluster.task("j", STEP, 1), "complete");
  cluster.run(thenSeconds);
}

test("a migration without a node holds the update", () => {
  const cluster = migrated();
  const { id } = cluster.task("j", "web", 1);
  cluster.update("v2", after(STEP, "completed"), { ...step("v2"), ...NOWHERE });
  cluster.run(70);
  expect(cluster.task("j", "web", 1)).toMatchObject({ id, state: "running" });
});

test("a user's rollback keeps the task until the migration has completed", () => {
  const cluster = migrated();
  cluster.update("v2", after(STEP, "completed"), step("v2"));
  migrate(cluster, 30);
  cluster.apply({ ...J, kind: "job-rollback", to: null });
  cluster.run(10);
  expect(cluster.images).toBe("v2");
  migrate(cluster, 10);
  expect(cluster.images).toBe("v1");
});

test("the progress deadline begins when the migration has completed", () => {
  const cluster = migrated();
  cluster.update("sick", { ...after(STEP, "completed"), replicas: 2 }, step("v2"));
  cluster.run(40);
  migrate(cluster, 19);
  expect(cluster.rollout).toMatchObject({ kind: "update", failure: null });
  cluster.run(3);
  expect(cluster.rollout).toMatchObject({ kind: "rollback", failure: { cause: "deadline" } });
});

test("a new task does not wait for a failed migration beyond the deadline", () => {
  const cluster = migrated();
  cluster.update("v2", { ...after(STEP, "completed"), replicas: 2 }, step("v2"));
  cluster.run(1);
  cluster.report(cluster.task("j", STEP, 1), "failed");
  cluster.run(30);
  expect(cluster.rollout).toMatchObject({ kind: "rollback", state: "done" });
});

test.each([
  [{}, "v2"],
  [{}, "dies"],
  [{ ...STOP_FIRST, replicas: 1 }, "v2"],
])("an app with %j is not judged while its database is down for %s", (base, image) => {
  const cluster = new RollingCluster(base);
  cluster.update("v1", {}, serviceSpec("db", STOP_FIRST));
  cluster.run(10);
  cluster.update("v2", {}, serviceSpec("db", { ...STOP_FIRST, image }));
  for (let second = 0; second < 40; second++) {
    cluster.run(1);
    if (cluster.task("j", "db", 1).trial === undefined) continue;
    for (const task of cluster.live("j"))
      if (task.service === "web" && task.trial !== undefined) cluster.report(task, "failed");
  }
  expect(cluster.rollout).toMatchObject({ kind: "update", state: "done" });
  expect(cluster.state.jobs.get("j")?.rollouts?.map(({ state }) => state)).toEqual([
    "done",
    "done",
  ]);
});

test.each([
  [{}, 1_000, 3],
  [STOP_FIRST, 1_000, 2],
  [{}, 8_000, 2],
])("with %j and no restarts, exit code 0 after %i ms is a failure", (base, lifeMs, fewest) => {
  const cluster = new RollingCluster({ ...base, restart: step("v1").restart });
  cluster.update("v2");
  for (let second = 0; second < 30; second++) {
    cluster.run(1);
    for (const task of cluster.live("j"))
      if (task.spec.image === "v2" && cluster.now - task.createdAtMs >= lifeMs)
        cluster.report(task, "complete");
  }
  expect(cluster).toMatchObject({ images: "v1 v1 v1", fewest, rollout: { kind: "rollback" } });
});

test("exit code 0 is no failure if the old version ends in that way too", () => {
  const cluster = new RollingCluster({ restart: step("v1").restart });
  cluster.update("v2");
  for (let second = 0; second < 20; second++) {
    cluster.run(1);
    for (const task of cluster.live("j")) cluster.report(task, "complete");
  }
  expect(cluster.rollout).toMatchObject({ kind: "update", state: "done" });
});
