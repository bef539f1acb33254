import { expect, test } from "vitest";
import type { ServiceSpec } from "../../state/spec.ts";
import { RollingCluster } from "../../test/fixtures/rolling-cluster.ts";

/** Returns a stop-first update that has replaced slot 1, and waits before the next turn. */
function halfway(changes: Partial<ServiceSpec> = {}): RollingCluster {
  const update = { order: "stop-first", delayMs: 5_000, failureAction: "pause" } as const;
  const cluster = new RollingCluster({ update, progressDeadlineMs: 60_000, ...changes });
  cluster.update("v2");
  cluster.run(7);
  expect(cluster.images).toBe("v2 v1 v1");
  return cluster;
}

/** Takes the node of slot 1 down, and returns its name. */
function loseNode(cluster: RollingCluster): string {
  const name = cluster.task("j", "web", 1).node?.slice(3) ?? "";
  cluster.liveness(name, "down");
  cluster.run(1);
  return name;
}

test("an updated slot that fits on no node fails the update at the progress deadline", () => {
  const cluster = halfway({ maxPerNode: 1 });
  loseNode(cluster);
  cluster.run(55);
  expect(cluster.rollout).toMatchObject({ state: "running", failure: null });
  cluster.run(20);
  expect(cluster.rollout).toMatchObject({
    state: "paused",
    failure: { slot: 1, cause: "deadline", detail: { code: "no-node-fits" } },
  });
  expect(cluster.fewest).toBe(2);
});

test("the update goes on if the slot gets a node in time", () => {
  const cluster = halfway({ maxPerNode: 1 });
  loseNode(cluster);
  cluster.run(50);
  cluster.admit("d");
  cluster.run(40);
  expect(cluster).toMatchObject({ images: "v2 v2 v2", rollout: { state: "done", failure: null } });
});

test("an updated slot whose next task keeps crashing fails the update", () => {
  const cluster = halfway();
  loseNode(cluster);
  const crashing = { healthy: false, pause: "restart" } as const;
  cluster.report(cluster.task("j", "web", 1), "running", crashing);
  cluster.run(75);
  expect(cluster.rollout).toMatchObject({ state: "paused", failure: { slot: 1, cause: "ended" } });
});

test("an updated task that has to become healthy again, as after a reboot, is no failure", () => {
  const cluster = halfway();
  cluster.report(cluster.task("j", "web", 1), "running", { healthy: false });
  cluster.run(75);
  expect(cluster.rollout).toMatchObject({ state: "running", failure: null });
});
