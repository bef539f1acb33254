import { describe, expect, it } from "vitest";
import type { Exclusion, TaskMessage, Reason } from "../../state/tasks/reason.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import type { Task } from "../../state/tasks/task.ts";
import { idOf, serviceSpec, TestCluster } from "../../test/fixtures/cluster.ts";

/** Creates a cluster of the nodes a, b and c, which run service `s` of job `j`. */
function running(changes: Partial<ServiceSpec> = {}): TestCluster {
  const cluster = new TestCluster();
  cluster.admit("a", "b", "c");
  cluster.put("j", serviceSpec("s", changes));
  cluster.settle();
  return cluster;
}

function newest(cluster: TestCluster, slot = 1): Task {
  return cluster.task("j", "s", slot);
}

function noNodeFits(nodes: number, ...excluded: readonly Exclusion[]): Reason {
  return { code: "no-node-fits", nodes, excluded };
}

/** Returns why the task of a service stays pending on the nodes that `prepare` admits. */
function whyPending(
  prepare: (cluster: TestCluster) => void,
  changes: Partial<ServiceSpec>,
): TaskMessage {
  const cluster = new TestCluster();
  prepare(cluster);
  cluster.put("j", serviceSpec("s", changes));
  cluster.pass();
  const task = newest(cluster);
  expect([task.state, task.node]).toEqual(["pending", null]);
  return task.message;
}

function zone(cluster: TestCluster): void {
  cluster.admitWith("a", { labels: { zone: "eu" } });
}

/** Admits four nodes. Two are leaving, one is down and leaving, and one takes no tasks. */
function leaving(cluster: TestCluster): void {
  cluster.admit("a", "b", "c");
  cluster.admitWith("d", { mayWork: false });
  cluster.liveness("c", "down");
  for (const name of ["a", "b", "c"])
    cluster.apply({ kind: "node-leave", node: idOf(name), force: false });
}

const on = (cluster: TestCluster): readonly string[] =>
  cluster.live("j").map((task) => task.node?.slice(3) ?? "-");
const memory = (memoryMib: number) => ({ reservations: { cpuMilli: 0, memoryMib, diskMib: 0 } });

function only(name: string): Partial<ServiceSpec> {
  return { constraints: [{ attribute: "node.name", operator: "==", value: name }] };
}

describe("choosing a node", () => {
  it("spreads a service over nodes before anything else", () => {
    const cluster = new TestCluster();
    cluster.admit("a", "b");
    cluster.admitWith("huge", {
      resources: { cpuMilli: 64_000, memoryMib: 500_000, diskMib: 1_000_000 },
    });
    cluster.put("j", serviceSpec("s", { replicas: 6 }));
    cluster.pass();
    expect(on(cluster).toSorted()).toEqual(["a", "a", "b", "b", "huge", "huge"]);
  });

  it("prefers the node with the larger free share, even if it has more tasks", () => {
    const cluster = new TestCluster();
    cluster.admit("a", "b");
    cluster.put(
      "k",
      serviceSpec("s", {
        ...only("a"),
        reservations: { cpuMilli: 2000, memoryMib: 64, diskMib: 0 },
      }),
    );
    cluster.put("l", serviceSpec("s", { ...only("b"), replicas: 3 }));
    cluster.put("j", serviceSpec("s"));
    cluster.pass();
    expect(newest(cluster).node).toBe(idOf("b"));
  });

  it("spreads tasks that reserve nothing", () => {
    const cluster = new TestCluster();
    cluster.admit("a", "b");
    const nothing = { reservations: { cpuMilli: 0, memoryMib: 0, diskMib: 0 } };
    cluster.put(
      "k",
      serviceSpec("s", {
        ...only("b"),
        reservations: { cpuMilli: 150, memoryMib: 100, diskMib: 0 },
      }),
    );
    cluster.put("l", serviceSpec("s", { ...only("a"), ...nothing }));
    cluster.put("j", serviceSpec("s", nothing));
    cluster.pass();
    expect(newest(cluster).node).toBe(idOf("a"));
    for (const job of ["m", "n", "o"]) {
      cluster.put(job, serviceSpec("s", nothing));
      cluster.pass();
    }
    const last = ["m", "n", "o"].map((job) => cluster.task(job, "s", 1).node);
    expect(last).toEqual([idOf("b"), idOf("a"), idOf("b")]);
  });

  it("never reserves more than a node has", () => {
    const cluster = new TestCluster();
    cluster.admit("a", "b");
    cluster.put(
      "j",
      serviceSpec("s", { replicas: 20, reservations: { cpuMilli: 900, memoryMib: 0, diskMib: 0 } }),
    );
    cluster.settle();
    expect(cluster.live("j").filter((task) => task.state === "running")).toHaveLength(8);
    const cpu = { filter: "resource", resource: "cpuMilli", needed: 900, bestFree: 400 } as const;
    expect(newest(cluster, 9).message).toEqual(noNodeFits(2, { ...cpu, nodes: 2 }));
    cluster.admit("c");
    cluster.settle();
    expect(cluster.live("j").filter((task) => task.state === "running")).toHaveLength(12);
  });

  it("places pending tasks when resources become free", () => {
    const cluster = new TestCluster();
    cluster.admit("a");
    const all = { reservations: { cpuMilli: 4000, memoryMib: 0, diskMib: 0 } };
    cluster.put("k", serviceSpec("s", all));
    cluster.settle();
    cluster.put("j", serviceSpec("s", all));
    cluster.settle();
    expect(newest(cluster).state).toBe("pending");
    cluster.apply({ kind: "job-stop", job: "k", service: null });
    cluster.settle();
    expect(newest(cluster).state).toBe("running");
  });
});

describe("ports", () => {
  it("places only one task per node if the service has a fixed host port", () => {
    const cluster = new TestCluster();
    cluster.admit("a", "b");
    const ports = [{ container: 80, host: 8080, protocol: "tcp" }] as const;
    cluster.put("j", serviceSpec("s", { replicas: 3, ports }));
    cluster.settle();
    expect(cluster.live("j").map((task) => task.state)).toEqual(["running", "running", "pending"]);
    expect(newest(cluster, 3).message).toEqual(
      noNodeFits(2, { filter: "host-port", nodes: 2, port: 8080, protocol: "tcp" }),
    );
    cluster.put("k", serviceSpec("s", { ports: [{ container: 53, host: 8080, protocol: "udp" }] }));
    cluster.settle();
    expect(cluster.task("k", "s", 1).state).toBe("running");
  });

  it("reuses a freed port of the range as late as possible", () => {
    const cluster = new TestCluster();
    cluster.admit("a");
    cluster.put("j", serviceSpec("s", { ports: [{ container: 80, host: null, protocol: "tcp" }] }));
    const seen: (number | undefined)[] = [];
    for (let i = 0; i < 12; i++) {
      cluster.settle();
      seen.push(newest(cluster).ports[0]?.host);
      cluster.report(newest(cluster), "stopped");
      cluster.now += 10_000;
    }
    const range = Array.from({ length: 10 }, (_, i) => 20_000 + i);
    expect(seen).toEqual([...range, 20_000, 20_001]);
  });

  it("gives each port of a task its own host port until the range is used up", () => {
    const cluster = new TestCluster();
    cluster.admit("a");
    const ports = [
      { container: 1, host: null, protocol: "tcp" },
      { container: 2, host: 20_001, protocol: "tcp" },
      { container: 3, host: null, protocol: "tcp" },
    ] as const;
    cluster.put("j", serviceSpec("s", { ports }));
    cluster.settle();
    expect(newest(cluster).ports.map((port) => port.host)).toEqual([20_000, 20_001, 20_002]);
    cluster.put(
      "k",
      serviceSpec("s", { replicas: 8, ports: [{ container: 1, host: null, protocol: "tcp" }] }),
    );
    cluster.settle();
    expect(cluster.task("k", "s", 7).state).toBe("running");
    expect(cluster.task("k", "s", 8).message).toEqual(
      noNodeFits(1, { filter: "port-range", nodes: 1 }),
    );
  });
});

describe("the reason of a pending task", () => {
  it("counts the nodes for each cause, and says how much the best of them has free", () => {
    const reason = whyPending(
      (cluster) => {
        cluster.admit("a", "b", "c");
        cluster.admitWith("d", {
          resources: { cpuMilli: 1, memoryMib: 300, diskMib: 0 },
          labels: { zone: "eu" },
        });
        cluster.admitWith("e", {
          resources: { cpuMilli: 1, memoryMib: 200, diskMib: 0 },
          labels: { zone: "eu" },
        });
        cluster.liveness("a", "down");
        cluster.liveness("b", "down");
      },
      {
        ...memory(512),
        constraints: [{ attribute: "node.labels.zone", operator: "==", value: "eu" }],
      },
    );
    expect(reason).toEqual(
      noNodeFits(
        5,
        { filter: "down", nodes: 2 },
        { filter: "constraint", nodes: 1, constraint: "node.labels.zone==eu" },
        { filter: "resource", nodes: 2, resource: "memoryMib", needed: 512, bestFree: 300 },
      ),
    );
  });

  it.each([
    ["a service without an image", { image: null, command: ["run"] }, "process"],
    ["a service with an image", {}, "docker"],
    [
      "a service that names its driver",
      { image: null, command: ["run"], driver: "process" },
      "process",
    ],
  ] as const)("names the driver that %s needs", (_, changes, driver) => {
    const reason = whyPending(
      (cluster) => cluster.admitWith("a", { drivers: ["memory"] }),
      changes,
    );
    expect(reason).toEqual(noNodeFits(1, { filter: "driver", nodes: 1, driver }));
  });

  it("says that there are no nodes, or that they are down, leave or take no tasks", () => {
    expect(whyPending(() => {}, {})).toEqual(noNodeFits(0));
    expect(whyPending(leaving, {})).toEqual(
      noNodeFits(
        4,
        { filter: "down", nodes: 1 },
        { filter: "leaving", nodes: 2 },
        { filter: "takes-no-tasks", nodes: 1 },
      ),
    );
  });

  it.each([
    ["node.id", "id-a", "node.id!=id-a"],
    ["node.name", "a", "node.name!=a"],
    ["node.datacenter", "dc1", "node.datacenter!=dc1"],
    ["node.platform.os", "linux", "node.platform.os!=linux"],
    ["node.platform.arch", "amd64", "node.platform.arch!=amd64"],
    ["node.labels.zone", "eu", "node.labels.zone!=eu"],
  ])("names a constraint on %s", (attribute, value, constraint) => {
    const reason = whyPending(zone, { constraints: [{ attribute, operator: "!=", value }] });
    expect(reason).toEqual(noNodeFits(1, { filter: "constraint", nodes: 1, constraint }));
    const cluster = new TestCluster();
    zone(cluster);
    cluster.put("j", serviceSpec("s", { constraints: [{ attribute, operator: "==", value }] }));
    cluster.pass();
    expect(newest(cluster).node).toBe(idOf("a"));
  });

  it("treats a label that the node does not have as different from every value", () => {
    const constraint = { attribute: "node.labels.constructor", value: "x" };
    const reason = whyPending((cluster) => cluster.admit("a"), {
      constraints: [{ ...constraint, operator: "==" }],
    });
    expect(reason).toMatchObject({ excluded: [{ constraint: "node.labels.constructor==x" }] });
    const cluster = running({ constraints: [{ ...constraint, operator: "!=" }] });
    expect(newest(cluster).state).toBe("running");
  });

  it("is updated when a cause changes, but not when only the free resources do", () => {
    const cluster = new TestCluster();
    cluster.admit("a");
    cluster.put("j", serviceSpec("s", memory(9000)));
    cluster.pass();
    const before = newest(cluster).message;
    expect(before).toMatchObject({ excluded: [{ needed: 9000, bestFree: 8192 }] });
    cluster.put("k", serviceSpec("s"));
    cluster.settle();
    expect(newest(cluster).message).toEqual(before);
    cluster.liveness("a", "down");
    cluster.pass();
    expect(newest(cluster).message).toEqual(noNodeFits(1, { filter: "down", nodes: 1 }));
  });
});
