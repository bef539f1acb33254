import { expect, it } from "vitest";
import { RollingCluster } from "../../test/fixtures/rolling-cluster.ts";

it.each(["a", "b", "c"])(
  "an update ends if %s is down while a turn begins, and returns",
  (name) => {
    const cluster = new RollingCluster({ update: { order: "stop-first" } });
    cluster.update("v2");
    const { actions } = cluster.plan(100);
    cluster.liveness(name, "down");
    cluster.apply({ kind: "plan", actions });
    cluster.liveness(name, "ready", [...cluster.state.tasks.keys()]);
    cluster.run(30);
    expect(cluster.images).toBe("v2 v2 v2");
  },
);

it("a late plan stops no task of a service that was scaled up again", () => {
  const cluster = new RollingCluster();
  cluster.update("v1", { replicas: 0 });
  const { actions } = cluster.plan(100);
  cluster.update("v1");
  cluster.apply({ kind: "plan", actions });
  expect(cluster.fewest).toBe(3);
});
