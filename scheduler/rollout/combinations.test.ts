import { expect, test } from "vitest";
import type { ServiceSpec } from "../../state/spec.ts";
import { serviceSpec } from "../../test/fixtures/cluster.ts";
import { RollingCluster } from "../../test/fixtures/rolling-cluster.ts";

const J = { job: "j", ifVersion: null } as const;
const STEP = "web.pre-start-1";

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
  const constraints = [{ attribute: "node.name", operator: "==", value: "z" }] as const;
  cluster.update(
    "v2",
    { ...after(STEP, "completed"), constraints },
    { ...step("v2"), constraints },
  );
  cluster.run(30);
  expect(cluster.rollout).toMatchObject({ kind: "rollback", state: "done" });
  restartTask(cluster, "web", 1);
  expect(cluster.task("j", "web", 1).state).toBe("running");
});
