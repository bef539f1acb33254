import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import type { VolumeSpec } from "../../state/spec.ts";
import { isTerminal } from "../../state/tasks/task.ts";
import { dataMounts, volumeKey } from "../../state/tasks/volume.ts";
import { idOf, nodeFacts, serviceSpec, TestCluster } from "../../test/fixtures/cluster.ts";

const DATA = {
  kind: "named",
  name: "data",
  target: "/data",
  readOnly: false,
  driver: null,
  shared: false,
  replicas: "own",
} as const;
const FILES = {
  kind: "bind",
  source: "/srv/files",
  target: "/files",
  readOnly: false,
  shared: false,
} as const;

function database(changes: Parameters<typeof serviceSpec>[1] = {}): ReturnType<typeof serviceSpec> {
  return serviceSpec("db", { volumes: [DATA], ...changes });
}

function clusterOf(...names: readonly string[]): TestCluster {
  const cluster = new TestCluster();
  cluster.admit(...names);
  return cluster;
}

function volumeNamed(name: string): VolumeSpec {
  return { ...DATA, name, target: `/${name}` };
}

/** The name of the node with the slot's newest task, and the task's state. */
function placeOf(cluster: TestCluster, service: string, slot = 1): string {
  const { node, state } = cluster.task("shop", service, slot);
  return `${node === null ? "nowhere" : (cluster.state.nodes.get(node)?.name ?? node)} ${state}`;
}

describe("a service with data", () => {
  test.each([
    ["a named volume", DATA],
    ["a read-only volume", { ...DATA, readOnly: true }],
    ["a writable path of the machine", FILES],
    ["a disk of a desktop system", { ...FILES, source: "/run/media/me/disk" }],
  ])(
    "with %s comes back to its node after an update, although another node is emptier",
    (_, volume) => {
      const cluster = clusterOf("a");
      cluster.put("shop", database({ volumes: [volume] }), serviceSpec("web", { replicas: 3 }));
      cluster.settle();
      cluster.admit("b", "c");
      for (const image of ["postgres:17", "postgres:18"]) {
        cluster.put(
          "shop",
          database({ volumes: [volume], image }),
          serviceSpec("web", { replicas: 3 }),
        );
        cluster.settle();
        expect(placeOf(cluster, "db")).toBe("a running");
      }
    },
  );

  test.each([
    ["a shared volume", { ...DATA, shared: true }],
    ["a shared path", { ...FILES, shared: true }],
    ["a read-only path", { ...FILES, readOnly: true }],
    ["the engine's socket", { ...FILES, source: "/var/run/docker.sock" }],
    ["the time zone", { ...FILES, source: "/etc/localtime" }],
    ["a path in /dev", { ...FILES, source: "/srv/../dev//shm/" }],
    ["memory", { kind: "tmpfs", target: "/t", sizeMib: null }],
  ] as const)("may run elsewhere if it has only %s", (_, volume) => {
    const cluster = clusterOf("a");
    cluster.put("shop", database({ volumes: [volume] }));
    cluster.settle();
    cluster.admit("b");
    cluster.liveness("a", "down");
    cluster.settle();
    expect(placeOf(cluster, "db")).toBe("b running");
    expect(cluster.state.volumes.size).toBe(0);
  });

  test("waits for its node and says so, and goes on there when the node is back", () => {
    const cluster = clusterOf("a");
    cluster.put("shop", database());
    cluster.settle();
    cluster.admit("b", "c");
    const { id } = cluster.task("shop", "db", 1);
    cluster.liveness("a", "down");
    cluster.settle();
    expect(cluster.task("shop", "db", 1)).toMatchObject({
      state: "pending",
      message: {
        code: "data-elsewhere",
        volume: "shop_data",
        nodeName: "a",
        exclusion: { filter: "down", nodes: 1 },
      },
    });
    cluster.liveness("a", "ready", [id]);
    cluster.settle();
    expect(cluster.task("shop", "db", 1)).toMatchObject({ id, state: "running" });
    cluster.liveness("a", "down");
    cluster.settle();
    cluster.liveness("a", "ready", []);
    cluster.settle();
    expect(placeOf(cluster, "db")).toBe("a running");
    expect(cluster.live("shop")).toHaveLength(1);
  });

  test("waits for a node that leaves or was removed, and follows its machine", () => {
    const cluster = clusterOf("a");
    cluster.put("shop", database());
    cluster.settle();
    cluster.admit("b");
    cluster.apply({ kind: "node-leave", node: idOf("a"), force: false });
    cluster.settle();
    expect(cluster.task("shop", "db", 1).message).toMatchObject({
      exclusion: { filter: "leaving" },
    });
    cluster.apply({ kind: "node-remove", node: idOf("a"), force: true });
    cluster.settle();
    expect(cluster.task("shop", "db", 1).message).toMatchObject({ nodeName: "a", exclusion: null });
    cluster.admitWith("new", { engineId: "engine-a" });
    cluster.settle();
    expect(placeOf(cluster, "db")).toBe("new running");
  });

  test("does not follow an engine id that two nodes have", () => {
    const cluster = clusterOf("a");
    cluster.put("shop", database());
    cluster.settle();
    cluster.admitWith("copy", { engineId: "engine-a" });
    cluster.apply({ kind: "node-remove", node: idOf("a"), force: true });
    cluster.admitWith("third", { engineId: "engine-a" });
    cluster.settle();
    expect(placeOf(cluster, "db")).toBe("nowhere pending");
  });

  test("starts elsewhere only after its volume was forgotten, and the old task does not return", () => {
    const cluster = clusterOf("a");
    cluster.put("shop", database());
    cluster.settle();
    cluster.admit("b", "c");
    const forget = { kind: "volume-forget", volume: "shop_data", slot: null } as const;
    expect(cluster.apply(forget)).toMatchObject({ kind: "refused", fault: { code: "conflict" } });
    const { id } = cluster.task("shop", "db", 1);
    cluster.liveness("a", "down");
    cluster.settle();
    expect(cluster.apply(forget)).toMatchObject({ kind: "done", changed: true });
    expect(cluster.apply(forget)).toMatchObject({ kind: "refused", fault: { code: "not-found" } });
    cluster.settle();
    const place = placeOf(cluster, "db");
    expect(["b running", "c running"]).toContain(place);
    cluster.liveness("a", "ready", [id]);
    cluster.settle();
    expect(placeOf(cluster, "db")).toBe(place);
    expect(cluster.state.tasks.get(id)).toMatchObject({ state: "lost" });
  });
});

test("new data is not tied to a node that never manages to start its task", () => {
  const cluster = clusterOf("a");
  cluster.put("shop", database());
  cluster.pass();
  cluster.admit("b");
  const first = cluster.task("shop", "db", 1);
  cluster.report(first, "preparing", { attempts: 0, isFailing: true });
  cluster.pass();
  expect(cluster.task("shop", "db", 1)).toMatchObject({ id: first.id, desired: "stopped" });
  cluster.report(first, "stopped", { attempts: 0, isFailing: true });
  cluster.settle();
  expect(placeOf(cluster, "db")).toBe("b running");
  cluster.report(cluster.task("shop", "db", 1), "running", { healthy: false, isFailing: true });
  cluster.admit("c");
  cluster.settle();
  expect(placeOf(cluster, "db")).toBe("b running");
});

test("data stays where a lost task may have written it, although nobody saw the task start", () => {
  const cluster = clusterOf("a");
  cluster.put("shop", database());
  cluster.pass();
  cluster.liveness("a", "down");
  cluster.put("shop", database({ image: "postgres:typo" }));
  cluster.settle();
  cluster.liveness("a", "ready");
  cluster.pass();
  cluster.admit("b");
  cluster.report(cluster.task("shop", "db", 1), "rejected");
  cluster.now += 120_000;
  cluster.pass();
  expect(placeOf(cluster, "db")).toBe("a assigned");
});

describe("services that share data", () => {
  const reader = serviceSpec("web", { volumes: [{ ...DATA, readOnly: true }], replicas: 2 });

  test("run on one node, also if only one of them may run there", () => {
    for (const shared of [DATA, FILES]) {
      const cluster = clusterOf("a", "b", "c");
      const pinned = { attribute: "node.name", operator: "==", value: "c" } as const;
      cluster.put(
        "shop",
        database({ volumes: [shared] }),
        serviceSpec("backup", { volumes: [{ ...shared, readOnly: true }], constraints: [pinned] }),
      );
      cluster.settle();
      expect([placeOf(cluster, "db"), placeOf(cluster, "backup")]).toEqual([
        "c running",
        "c running",
      ]);
    }
  });

  test("run together if a third one connects their volumes", () => {
    const cluster = clusterOf("a", "b", "c");
    cluster.put(
      "shop",
      serviceSpec("one", { volumes: [volumeNamed("x")] }),
      serviceSpec("two", { volumes: [volumeNamed("y")] }),
      serviceSpec("both", { volumes: [volumeNamed("x"), volumeNamed("y")] }),
    );
    cluster.settle();
    const places = ["one", "two", "both"].map((name) => placeOf(cluster, name));
    expect(places).toEqual(Array(3).fill(places[0]));
  });

  test("with more replicas than the writer read the writer's data", () => {
    const cluster = clusterOf("a", "b", "c");
    cluster.put("shop", database(), reader);
    cluster.settle();
    const place = placeOf(cluster, "db");
    expect([placeOf(cluster, "web", 1), placeOf(cluster, "web", 2)]).toEqual([place, place]);
  });
});

describe("replicas with data", () => {
  test("get a node of their own, and wait if there are too few", () => {
    const cluster = clusterOf("a", "b");
    cluster.put("shop", database({ replicas: 3 }));
    cluster.settle();
    expect([1, 2].map((slot) => placeOf(cluster, "db", slot)).toSorted()).toEqual([
      "a running",
      "b running",
    ]);
    expect(cluster.task("shop", "db", 3).message).toEqual({
      code: "no-node-fits",
      nodes: 2,
      excluded: [{ filter: "other-replica", nodes: 2 }],
    });
    cluster.admit("c");
    cluster.settle();
    expect(placeOf(cluster, "db", 3)).toBe("c running");
  });

  test("never share the data only because the engine of another node is away", () => {
    const cluster = clusterOf("a", "b");
    const without = nodeFacts("b", { drivers: ["process"], engineId: null });
    cluster.apply({ kind: "node-facts", node: idOf("b"), facts: without });
    cluster.put("shop", database({ replicas: 2 }));
    cluster.settle();
    expect(placeOf(cluster, "db", 2)).toBe("nowhere pending");
    cluster.apply({ kind: "node-facts", node: idOf("b"), facts: nodeFacts("b") });
    cluster.settle();
    expect([1, 2].map((slot) => placeOf(cluster, "db", slot))).toEqual(["a running", "b running"]);
  });

  test("share the data if only one node may run them, as under Compose", () => {
    const cluster = clusterOf("a");
    cluster.put("shop", database({ replicas: 3 }));
    cluster.settle();
    expect(cluster.live("shop").map(({ state }) => state)).toEqual([
      "running",
      "running",
      "running",
    ]);
  });
});

test("no task is ever placed on a node without the data that its slot has", async () => {
  const names = ["a", "b", "c", "d"];
  const step = fc.oneof(
    fc.record({ kind: fc.constant("flip" as const), node: fc.constantFrom(...names) }),
    fc.record({
      kind: fc.constant("put" as const),
      replicas: fc.integer({ min: 0, max: 3 }),
      image: fc.constantFrom("x:1", "x:2"),
      extra: fc.boolean(),
    }),
    fc.record({ kind: fc.constant("remove" as const), node: fc.constantFrom(...names) }),
    fc.record({ kind: fc.constant("stop" as const), slot: fc.integer({ min: 1, max: 3 }) }),
  );
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 30 }), (steps) => {
      const cluster = clusterOf(...names);
      const firstHomes = new Map<string, string>();
      for (const each of steps) {
        cluster.now += 120_000;
        if (each.kind === "flip") {
          const node = cluster.state.nodes.get(idOf(each.node));
          if (node === undefined) cluster.admit(each.node);
          else cluster.liveness(each.node, node.liveness === "down" ? "ready" : "down");
        } else if (each.kind === "put") {
          const volumes = each.extra ? [DATA, FILES] : [DATA];
          cluster.put("shop", database({ replicas: each.replicas, image: each.image, volumes }));
        } else if (each.kind === "remove") {
          cluster.apply({ kind: "node-remove", node: idOf(each.node), force: true });
        } else {
          const task = cluster.live("shop").find(({ slot }) => slot === each.slot);
          if (task !== undefined) cluster.apply({ kind: "task-stop", task: task.id });
        }
        cluster.settle();
        for (const task of cluster.state.tasks.values()) {
          if (task.node === null || isTerminal(task.state)) continue;
          for (const { name } of dataMounts(task.job, task.spec)) {
            const key = volumeKey(name, task.slot);
            const home = firstHomes.get(key) ?? task.node;
            firstHomes.set(key, home);
            expect([key, task.node]).toEqual([key, home]);
          }
        }
      }
    }),
    { numRuns: 150 },
  );
});

test.each([
  { kind: "node-leave", node: idOf("b"), force: false },
  { kind: "node-remove", node: idOf("b"), force: true },
  { kind: "node-facts", node: idOf("b"), facts: nodeFacts("b", { mayWork: false }) },
] as const)("replicas do not begin to share data when $kind leaves only one node", (command) => {
  const cluster = clusterOf("a", "b");
  cluster.put("shop", database({ replicas: 3 }));
  cluster.settle();
  cluster.apply(command);
  cluster.settle();
  expect(placeOf(cluster, "db", 3)).toBe("nowhere pending");
});

test.each([DATA, FILES])("an update drops a $kind mount, although its node is gone", (volume) => {
  const cluster = clusterOf("a");
  cluster.put("shop", database({ volumes: [volume] }));
  cluster.settle();
  cluster.admit("b");
  cluster.put("shop", database({ volumes: [] }));
  cluster.apply({ kind: "node-remove", node: idOf("a"), force: true });
  cluster.settle();
  expect(placeOf(cluster, "db")).toBe("b running");
});
