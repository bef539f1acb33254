import { expect, test } from "vitest";
import { serviceSpec, TestCluster } from "../test/fixtures/cluster.ts";
import { busyNodes, type MeasuredUse } from "./busy-nodes.ts";

const IDLE = { memoryMib: 0, load1Milli: 0 };
const LOADED = { ...IDLE, load1Milli: 1e9 };
const FULL = { ...IDLE, memoryMib: 1e9 };

test.each<[string, MeasuredUse | null, MeasuredUse, string]>([
  ["a node without figures is not busy", null, IDLE, "aab"],
  ["busy processors decide between equal nodes", LOADED, IDLE, "abb"],
  ["busy processors never put all replicas on one node", LOADED, IDLE, "aabb"],
  ["a node without free memory gets nothing", FULL, LOADED, "bbb"],
  ["if no node has free memory, the tasks still run", FULL, FULL, "ab"],
])("%s", (_, a, b, expected) => {
  const cluster = new TestCluster();
  cluster.admit("a");
  cluster.admit("b");
  cluster.busyNodes = busyNodes(cluster.state.nodes.values(), (id) => (id === "id-a" ? a : b));
  cluster.put("j", serviceSpec("s", { replicas: expected.length }));
  cluster.pass();
  const names = cluster.live("j").map(({ node }) => node?.at(-1) ?? "-");
  expect(names.toSorted().join("")).toBe(expected);
});
