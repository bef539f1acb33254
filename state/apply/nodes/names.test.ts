import { describe, expect, it } from "vitest";
import { idOf, nodeFacts, serviceSpec, type TestCluster } from "../../../test/fixtures/cluster.ts";
import { clusterOf, pinnedTo, VOLUME } from "../../../test/fixtures/node-names.ts";
import type { Outcome } from "../../outcome.ts";

function rename(cluster: TestCluster, node: string, name: string): Outcome {
  return cluster.apply({ kind: "node-rename", node: idOf(node), name });
}

/** Lets a node describe itself with this name in its settings, and returns the name it has then. */
function describes(
  cluster: TestCluster,
  node: string,
  name: string,
  kind: "node-facts" | "node-admit" = "node-facts",
): string | undefined {
  const facts = nodeFacts(name, { orchVersion: `0.${cluster.log.length}` });
  cluster.apply({ kind, node: idOf(node), facts, joinSecret: "" });
  return cluster.state.nodes.get(idOf(node))?.name;
}

describe("a new name", () => {
  it.each(["node-facts", "node-admit"] as const)("outlasts %s with the old one", (kind) => {
    const cluster = clusterOf("a");
    rename(cluster, "a", "first");
    rename(cluster, "a", "db");
    expect(describes(cluster, "a", "a", kind)).toBe("db");
    expect(["a", "first", "db"].map((name) => cluster.state.findNode(name)?.id)).toEqual([
      undefined,
      undefined,
      idOf("a"),
    ]);
  });

  it("gives way to a later change of the node's own name", () => {
    const cluster = clusterOf("a");
    rename(cluster, "a", "db");
    expect(["b", "a"].map((name) => describes(cluster, "a", name))).toEqual(["b", "a"]);
  });

  it.each(["b", "B", idOf("b")])("is refused if it could mean another node: %s", (name) => {
    const cluster = clusterOf("a", "b");
    expect(rename(cluster, "a", name)).toMatchObject({ fault: { code: "conflict" } });
    expect(cluster.state.nodes.get(idOf("a"))?.name).toBe("a");
  });

  it("needs a node, and changes nothing if the node has it already", () => {
    const cluster = clusterOf("a");
    expect(rename(cluster, "b", "c")).toMatchObject({ fault: { code: "not-found" } });
    expect(rename(cluster, "a", "a")).toMatchObject({ changed: false });
  });

  it("lets a service run that waits for the name of a removed node", () => {
    const cluster = clusterOf("n3");
    expect(describes(cluster, "other", "n3", "node-admit")).toBe("n3-2");
    cluster.apply({ kind: "node-remove", node: idOf("n3"), force: true });
    cluster.put("shop", serviceSpec("web", pinnedTo("n3")));
    cluster.settle();
    expect(cluster.task("shop", "web", 1).state).toBe("pending");
    rename(cluster, "other", "n3");
    cluster.settle();
    expect(cluster.task("shop", "web", 1)).toMatchObject({ state: "running", node: idOf("other") });
  });

  it("keeps a task and its data on the node", () => {
    const cluster = clusterOf("a", "b");
    cluster.put("shop", serviceSpec("db", { ...pinnedTo("a"), volumes: [VOLUME] }));
    cluster.settle();
    const task = cluster.task("shop", "db", 1);
    rename(cluster, "a", "db");
    cluster.settle();
    expect(cluster.live("shop")).toEqual([task]);
    expect([...cluster.state.volumes.values()]).toMatchObject([
      { node: idOf("a"), nodeName: "db" },
    ]);
  });
});

it("a numbered node keeps its number after the name without it has become free", () => {
  const cluster = clusterOf("host");
  describes(cluster, "other", "host", "node-admit");
  cluster.apply({ kind: "node-remove", node: idOf("host"), force: true });
  expect(describes(cluster, "other", "host")).toBe("host-2");
});
