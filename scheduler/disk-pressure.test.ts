import { describe, expect, test } from "vitest";
import type { ServiceSpec } from "../state/spec.ts";
import { idOf, nodeFacts, serviceSpec, TestCluster } from "../test/fixtures/cluster.ts";
import { PRESSED_HISTORY_MS } from "./disk-pressure.ts";

const ON_A = { node: idOf("a"), state: "running" };

function press(cluster: TestCluster, isFull: boolean): void {
  const diskPressure = isFull ? ({ disk: "engine", lacks: "bytes" } as const) : null;
  cluster.apply({ kind: "node-facts", node: idOf("a"), facts: nodeFacts("a", { diskPressure }) });
  cluster.settle();
}

function run(cluster: TestCluster, changes: Partial<ServiceSpec>): void {
  cluster.put("shop", serviceSpec("web", changes));
  cluster.settle();
}

/** A cluster whose node `a` runs one task and has disk pressure. */
function pressed(changes: Partial<ServiceSpec> = {}): TestCluster {
  const cluster = new TestCluster();
  cluster.admit("a");
  run(cluster, changes);
  press(cluster, true);
  return cluster;
}

describe("on a node with disk pressure", () => {
  test("a task goes on, and a new slot waits with the reason until the pressure ends", () => {
    const cluster = pressed();
    expect(cluster.events.at(-1)?.message).toMatch(/^a has disk pressure, because/);
    run(cluster, { replicas: 2 });
    expect(cluster.state.tasksOfJob("shop")).toMatchObject([
      ON_A,
      { message: { code: "no-node-fits", excluded: [{ filter: "disk-pressure", nodes: 1 }] } },
    ]);
    press(cluster, false);
    expect(cluster.live("shop")).toMatchObject([ON_A, ON_A]);
  });

  test("an update stays if no other node fits, even while a new slot waits", () => {
    const cluster = pressed();
    run(cluster, { image: "nginx:2", replicas: 2 });
    expect(cluster.task("shop", "web", 1)).toMatchObject({ ...ON_A, version: 2 });
    expect(cluster.task("shop", "web", 2).state).toBe("pending");
  });

  test("an update still obeys the other filters", () => {
    const cluster = pressed();
    run(cluster, { reservations: { cpuMilli: 9000, memoryMib: 0, diskMib: 0 } });
    expect(cluster.live("shop")).toMatchObject([{ ...ON_A, version: 1, desired: "running" }]);
  });

  test("an update moves to another node, and returns if that node cannot run it", () => {
    const cluster = pressed();
    cluster.admit("b");
    cluster.put(
      "shop",
      serviceSpec("web", { image: "nginx:2", update: { order: "stop-first", monitorMs: 0 } }),
    );
    cluster.passWithChecks();
    cluster.work();
    cluster.pass();
    expect(cluster.task("shop", "web", 1).node).toBe(idOf("b"));
    cluster.report(cluster.task("shop", "web", 1), "rejected");
    cluster.now += PRESSED_HISTORY_MS;
    cluster.settle();
    expect(cluster.live("shop")).toMatchObject([ON_A]);
  });

  test.each([
    { kind: "bind", source: "/srv", target: "/d", readOnly: false, shared: false },
    { kind: "anonymous", target: "/d", readOnly: false },
  ] as const)("a service stays with its $kind volume", (volume) => {
    const volumes = [volume];
    const cluster = pressed({ volumes });
    cluster.admit("b");
    run(cluster, { volumes, image: "nginx:2" });
    expect(cluster.live("shop")).toMatchObject([{ ...ON_A, version: 2 }]);
  });

  test("an update of a service with a sidecar keeps both running", () => {
    const cluster = pressed();
    const sidecar = serviceSpec("agent", { options: { networkMode: "service:web" } });
    cluster.put("shop", serviceSpec("web", { image: "nginx:2" }), sidecar);
    cluster.settle();
    expect(cluster.live("shop")).toMatchObject([{ ...ON_A, version: 2 }, ON_A]);
  });

  test.each([
    [true, 1],
    [false, 2],
  ])("a replaced task is forgotten early (the pressure lasts: %s)", (lasts, left) => {
    const cluster = pressed();
    run(cluster, { image: "nginx:2" });
    expect(cluster.state.tasks.size).toBe(2);
    cluster.now += PRESSED_HISTORY_MS;
    press(cluster, lasts);
    expect(cluster.state.tasks.size).toBe(left);
  });
});
