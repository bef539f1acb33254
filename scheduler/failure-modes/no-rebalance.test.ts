import * as fc from "fast-check";
import { expect, it } from "vitest";
import { rebalanceView } from "../../node/core/views/nodes/maintenance.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { idOf, serviceSpec, type TestCluster } from "../../test/fixtures/cluster.ts";
import { allOnA, places, runFor, VOLUME } from "../../test/fixtures/maintenance.ts";
import { AUTO_PAUSE_MS, AUTO_STEADY_MS, planRebalance } from "../maintenance/rebalance.ts";
import { isUp } from "../../state/tasks/task.ts";

/** In other orchestrators, a node that returns or joins stays empty. */

/** Does what `orch rebalance` does, and returns the number of moves. No task may be missing. */
function rebalance(cluster: TestCluster): number {
  const { length } = cluster.live("j").filter(isUp);
  const moves = planRebalance(cluster.state, [...cluster.state.jobs.values()], cluster.now);
  cluster.apply({ kind: "rebalance", tasks: moves.map(({ task }) => task.id) });
  let fewest = length;
  runFor(cluster, 12 * moves.length, () => {
    fewest = Math.min(fewest, cluster.live("j").filter(isUp).length);
  });
  expect(fewest).toBe(length);
  return moves.length;
}

it.each([
  ["replicas", [serviceSpec("s", { replicas: 4 })]],
  ["single tasks", ["p", "q", "r", "s"].map((name) => serviceSpec(name))],
])("%s move to a new node only when a user asks for it", (_, services) => {
  const cluster = allOnA(...services);
  runFor(cluster, 100);
  expect(places(cluster)).toBe("aaaa");
  expect([rebalance(cluster), rebalance(cluster)]).toEqual([2, 0]);
  expect(places(cluster)).toBe("aabb");
});

it("automatic moves wait until the node is steady, keep their budget, and end", () => {
  const cluster = allOnA(serviceSpec("s", { replicas: 5, rebalance: "auto" }));
  const joinedMs = cluster.now;
  runFor(cluster, 300);
  const [first = 0, second = 0] = cluster.state.tasksOfNode(idOf("b")).map((t) => t.createdAtMs);
  expect(first).toBeGreaterThanOrEqual(joinedMs + AUTO_STEADY_MS);
  expect(second).toBeGreaterThanOrEqual(first + AUTO_PAUSE_MS);
  expect([places(cluster), cluster.state.tasks.size]).toEqual(["aaabb", 7]);
});

it.each<Partial<ServiceSpec>>([
  { volumes: [VOLUME] },
  { partition: "at-most-one" },
  { strategy: "pack" },
  { rebalance: "off" },
])("a service with %j stays, even if a user names its tasks", (changes) => {
  const cluster = allOnA(serviceSpec("s", { replicas: 4, rebalance: "auto", ...changes }));
  expect(rebalance(cluster)).toBe(0);
  const tasks = cluster.live("j").map(({ id }) => id);
  expect(cluster.apply({ kind: "rebalance", tasks })).toMatchObject({ changed: false });
  runFor(cluster, 100);
  expect(places(cluster)).toBe("aaaa");
});

it("the plan names a service whose replicas stay together because of the image's volumes", () => {
  const cluster = allOnA(serviceSpec("s", { replicas: 2 }), serviceSpec("single"));
  expect(rebalanceView(cluster.state, null, cluster.now).crowded).toBeUndefined();
  for (const task of cluster.live("j")) cluster.report(task, "running", { hasVolumes: true });
  expect(rebalanceView(cluster.state, null, cluster.now)).toEqual({
    moves: [],
    moving: [],
    crowded: ["j.s"],
  });
});

it("a rebalance gives up a move whose new task fails", () => {
  const cluster = allOnA(serviceSpec("s", { replicas: 2 }));
  cluster.apply({ kind: "rebalance", tasks: [cluster.task("j", "s", 1).id] });
  cluster.pass();
  for (const task of cluster.state.tasksOfNode(idOf("b"))) cluster.report(task, "rejected");
  runFor(cluster, 100);
  expect(places(cluster)).toBe("aa");
  expect(cluster.task("j", "s", 1).moving).toBeUndefined();
});

it("a rebalance does not undo an affinity", () => {
  const affinity = [{ attribute: "node.name", operator: "==", value: "a", weight: 1 }] as const;
  expect(rebalance(allOnA(serviceSpec("s", { replicas: 4, affinity })))).toBe(0);
});

it("rebalancing ends with an even spread, and no task is missing on the way", async () => {
  const shape = fc.tuple(fc.integer({ min: 1, max: 5 }), fc.constantFrom(0, 50, 200));
  const shapes = fc.array(shape, { minLength: 1, maxLength: 4 });
  const cpus = fc.array(fc.constantFrom(4_000, 16_000), { maxLength: 3 });
  const property = fc.property(shapes, cpus, (wanted, sizes) => {
    const services = wanted.map(([replicas, cpuMilli], i) =>
      serviceSpec(`s${i}`, { replicas, reservations: { cpuMilli, memoryMib: 0, diskMib: 0 } }),
    );
    const cluster = allOnA(...services);
    for (const [i, cpuMilli] of sizes.entries())
      cluster.admitWith(`n${i}`, { resources: { cpuMilli, memoryMib: 8192, diskMib: 1000 } });
    expect([1, 2, 3, 4, 5, 6].some(() => rebalance(cluster) === 0)).toBe(true);
    for (const tasks of Map.groupBy(cluster.live("j"), ({ service }) => service).values()) {
      const nodes = [...cluster.state.nodes.keys()];
      const counts = nodes.map((id) => tasks.filter(({ node }) => node === id).length);
      expect(Math.max(...counts) - Math.min(...counts)).toBeLessThanOrEqual(1);
    }
  });
  await fc.assert(property, { numRuns: 100 });
});
