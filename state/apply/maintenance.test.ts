import { expect, it } from "vitest";
import { idOf, nodeFacts, TestCluster } from "../../test/fixtures/cluster.ts";
import { setAvailability } from "../../test/fixtures/maintenance.ts";

const node = idOf("a");
const OWN = { kept: "1", changed: "1", removed: "1" };

function labelled(): TestCluster {
  const cluster = new TestCluster();
  cluster.admitWith("a", { labels: OWN });
  const labels = { changed: "2", removed: null, added: "2" };
  cluster.apply({ kind: "node-labels", node, labels, datacenter: "eu" });
  return cluster;
}

it.each(["node-facts", "node-admit"] as const)("what users have set outlasts %s", (kind) => {
  const cluster = labelled();
  setAvailability(cluster, "a", "forced");
  const facts = nodeFacts("a", { labels: OWN, orchVersion: "2" });
  cluster.apply({ kind, node, facts, joinSecret: "" });
  const record = cluster.state.nodes.get(node);
  expect(record).toMatchObject({ orchVersion: "2", datacenter: "eu", availability: "draining" });
  expect(record?.labels).toEqual({ kept: "1", changed: "2", added: "2" });
  expect(setAvailability(cluster, "a", "forced")).toMatchObject({ changed: false });
});

it("a later change of the node's own settings wins", () => {
  const cluster = labelled();
  const facts = nodeFacts("a", { labels: { changed: "3", removed: "1" }, datacenter: "us" });
  cluster.apply({ kind: "node-facts", node, facts });
  const record = cluster.state.nodes.get(node);
  expect([record?.labels, record?.datacenter]).toEqual([{ changed: "3", added: "2" }, "us"]);
});

it("the number of labels has a limit", () => {
  const labels = Object.fromEntries(Array.from({ length: 200 }, (_, i) => [`k${i}`, ""]));
  const outcome = labelled().apply({ kind: "node-labels", node, labels, datacenter: null });
  expect(outcome).toMatchObject({ fault: { code: "too-large" } });
});

it("a leaving node cannot be uncordoned, and keeps its tasks if it joins again", () => {
  const cluster = labelled();
  cluster.admit("b");
  cluster.apply({ kind: "node-leave", node, force: false });
  expect(setAvailability(cluster, "a", "active")).toMatchObject({ fault: { code: "conflict" } });
  cluster.admit("a");
  expect(cluster.state.nodes.get(node)).not.toHaveProperty("emptyByMs");
});
