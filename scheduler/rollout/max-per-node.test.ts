import { expect, it } from "vitest";
import { places, runFor } from "../../test/fixtures/maintenance.ts";
import { RollingCluster } from "../../test/fixtures/rolling-cluster.ts";

const CASES = [1, 2].flatMap((most) =>
  [1, 2, 3].flatMap((before) =>
    [2, 3].flatMap((after) => [1, 3].map((parallelism) => ({ most, before, after, parallelism }))),
  ),
);

it.each(CASES)("an update keeps the limit per node: %j", ({ most, before, after, parallelism }) => {
  const cluster = new RollingCluster({
    maxPerNode: most,
    replicas: before * most,
    update: { parallelism },
  });
  cluster.update("v2", { replicas: after * most });
  runFor(cluster, 50, () => expect(places(cluster)).not.toMatch(new RegExp(`(\\w)\\1{${most}}`)));
  expect(cluster.images).toBe("v2 ".repeat(after * most).trim());
  expect(places(cluster)).not.toContain("-");
});

it.each(["a", "b", "c"])(
  "a successor and a task from the lost node %s do not share a place",
  (name) => {
    const cluster = new RollingCluster({ maxPerNode: 1 });
    cluster.admit("d");
    cluster.update("v2");
    cluster.liveness(name, "down");
    runFor(cluster, 40, () => expect(places(cluster)).not.toMatch(/(\w)\1/));
    expect(cluster.images).toBe("v2 v2 v2");
  },
);

it("an old and a new version do not take the same place in one pass", () => {
  const cluster = new RollingCluster({ maxPerNode: 1 });
  cluster.update("v2");
  runFor(cluster, 1);
  cluster.liveness(places(cluster).charAt(0), "down");
  runFor(cluster, 20, () => expect(places(cluster)).not.toMatch(/(\w)\1/));
});

it("a lower limit stops no task that could not be replaced", () => {
  const cluster = new RollingCluster({ maxPerNode: 2, replicas: 6 });
  cluster.update("v2", { maxPerNode: 1 });
  cluster.run(30);
  expect(cluster.fewest).toBe(6);
});
