import { describe, expect, test } from "vitest";
import { idOf, nodeFacts, serviceSpec, TestCluster } from "../test/fixtures/cluster.ts";
import { ENGINE_PATIENCE_MS } from "./schedule.ts";

/** Two nodes, and a service whose only task runs on the first. */
function running(changes: Parameters<typeof serviceSpec>[1] = {}): TestCluster {
  const cluster = new TestCluster();
  cluster.admit("a");
  cluster.put("shop", serviceSpec("web", changes));
  cluster.settle();
  cluster.admit("b");
  return cluster;
}

function engine(cluster: TestCluster, isThere: boolean): void {
  const drivers = isThere ? (["docker", "process"] as const) : (["process"] as const);
  cluster.apply({ kind: "node-facts", node: idOf("a"), facts: nodeFacts("a", { drivers }) });
}

describe("if the engine of a node stops answering", () => {
  test("a task moves after a while, and stays if the engine answers before that", () => {
    const cluster = running();
    const { id } = cluster.task("shop", "web", 1);
    engine(cluster, false);
    cluster.now += ENGINE_PATIENCE_MS - 1;
    cluster.settle();
    expect(cluster.task("shop", "web", 1)).toMatchObject({ id, state: "running" });
    engine(cluster, true);
    cluster.now += ENGINE_PATIENCE_MS;
    cluster.settle();
    expect(cluster.task("shop", "web", 1)).toMatchObject({ id, state: "running" });
    engine(cluster, false);
    cluster.now += ENGINE_PATIENCE_MS;
    cluster.settle();
    expect(cluster.task("shop", "web", 1)).toMatchObject({ node: idOf("b"), state: "running" });
    expect(cluster.state.tasks.get(id)).toMatchObject({
      state: "lost",
      message: { code: "engine-lost", nodeName: "a" },
    });
  });

  test("a task that is lost stops being active", () => {
    const active = { test: ["CMD", "true"], intervalMs: 1_000, timeoutMs: 1_000 };
    const cluster = running({ active });
    cluster.report(cluster.task("shop", "web", 1), "running", { isActive: true });
    const { id, isActive } = cluster.task("shop", "web", 1);
    expect(isActive).toBe(true);
    engine(cluster, false);
    cluster.now += ENGINE_PATIENCE_MS;
    cluster.settle();
    const task = cluster.state.tasks.get(id);
    expect([task?.state, task?.isActive]).toEqual(["lost", undefined]);
  });

  test.each([
    [
      "has its data there",
      { volumes: [{ kind: "bind", source: "/srv", target: "/d", readOnly: false, shared: false }] },
    ],
    ["must never run twice", { partition: "at-most-one" }],
    [
      "may run nowhere else",
      { constraints: [{ attribute: "node.name", operator: "==", value: "a" }] },
    ],
    ["is a plain process", { image: null, command: ["serve"] }],
  ] as const)("a task that %s stays", (_, changes) => {
    const cluster = running(changes);
    const { id } = cluster.task("shop", "web", 1);
    engine(cluster, false);
    cluster.now += 10 * ENGINE_PATIENCE_MS;
    cluster.settle();
    expect(cluster.task("shop", "web", 1)).toMatchObject({ id, state: "running" });
  });

  test("a new version of the service does not wait for it", () => {
    const cluster = running();
    engine(cluster, false);
    cluster.put(
      "shop",
      serviceSpec("web", { image: "nginx:2", update: { order: "stop-first", monitorMs: 0 } }),
    );
    cluster.passWithChecks();
    expect(cluster.task("shop", "web", 1)).toMatchObject({ desired: "stopped", state: "running" });
    cluster.now += ENGINE_PATIENCE_MS;
    cluster.pass();
    cluster.settle();
    expect(cluster.task("shop", "web", 1)).toMatchObject({
      node: idOf("b"),
      state: "running",
      spec: { image: "nginx:2" },
    });
  });

  test("an at-most-one task is not replaced if its node goes down too, until the engine is back", () => {
    const cluster = running({ partition: "at-most-one" });
    engine(cluster, false);
    cluster.liveness("a", "down");
    cluster.settle();
    expect(cluster.task("shop", "web", 1)).toMatchObject({
      state: "pending",
      message: { code: "replacement-delay", untilMs: null },
    });
    cluster.liveness("a", "ready");
    cluster.settle();
    expect(cluster.task("shop", "web", 1).state).toBe("pending");
    engine(cluster, true);
    cluster.settle();
    expect(cluster.task("shop", "web", 1).state).toBe("running");
  });

  test("a task also moves if its node joins again without the engine", () => {
    const cluster = running();
    cluster.admitWith("a", { drivers: ["process"], engineId: null });
    expect(cluster.state.nodes.get(idOf("a"))).toMatchObject({
      engineId: "engine-a",
      engineLostAtMs: cluster.now,
    });
    cluster.now += ENGINE_PATIENCE_MS;
    cluster.settle();
    expect(cluster.task("shop", "web", 1)).toMatchObject({ node: idOf("b"), state: "running" });
  });
});

test("an at-most-one slot does not wait for the engine of a node that it has left long ago", () => {
  const cluster = running({ partition: "at-most-one" });
  cluster.liveness("a", "down");
  cluster.settle();
  cluster.liveness("a", "ready");
  engine(cluster, false);
  cluster.put("shop", serviceSpec("web", { partition: "at-most-one", image: "nginx:2" }));
  cluster.settle();
  expect(cluster.task("shop", "web", 1)).toMatchObject({ version: 2, state: "running" });
});
