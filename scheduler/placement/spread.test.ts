import { expect, test } from "vitest";
import { serviceSpec } from "../../test/fixtures/cluster.ts";
import { nodesOf, ZONE, zoned } from "../../test/fixtures/placement.ts";

test("replicas spread over zones of any size, and nodes without the label form one group", () => {
  const cluster = zoned("a1", "a2", "a3", "b1");
  cluster.admit("x", "y", "z");
  cluster.put("j", serviceSpec("s", { replicas: 6, spread: [ZONE] }));
  cluster.settle(1);
  expect(nodesOf(cluster, "j")).toBe("a1 a2 b1 b1 x y");
});

test("max_replicas_per_node is stronger than a preference, and the rest waits for a node", () => {
  const cluster = zoned("a1", "a2", "a3", "b1");
  cluster.put("j", serviceSpec("s", { replicas: 5, spread: [ZONE], maxPerNode: 1 }));
  cluster.settle();
  expect(nodesOf(cluster, "j")).toBe("- a1 a2 a3 b1");
  const excluded = [{ filter: "max-replicas", nodes: 4 }];
  expect(cluster.task("j", "s", 5).message).toMatchObject({ excluded });
  cluster.admit("x");
  cluster.pass();
  expect(nodesOf(cluster, "j")).toBe("a1 a2 a3 b1 x");
});

test.each([1, 2])("an update keeps the spread and a limit of %i for each node", (maxPerNode) => {
  const cluster = zoned("a1", "a2", "b1", "b2");
  const service = serviceSpec("s", { replicas: 4, spread: [ZONE], maxPerNode });
  let most = 0;
  for (const image of ["nginx:1", "nginx:2"]) {
    cluster.put("j", { ...service, image });
    for (let round = 0; round < 40; round++) {
      cluster.pass();
      for (const id of cluster.state.nodes.keys())
        most = Math.max(most, cluster.replicas("j").filter(({ node }) => node === id).length);
      cluster.work();
      cluster.now += 10_000;
    }
    expect(new Set(cluster.live("j").map(({ spec }) => spec.image))).toEqual(new Set([image]));
    expect(nodesOf(cluster, "j")).toBe("a1 a2 b1 b2");
  }
  expect(most).toBeLessThanOrEqual(maxPerNode);
});
