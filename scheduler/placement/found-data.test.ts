import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import type { NodeFacts } from "../../state/nodes/node-record.ts";
import type { ServiceSpec, VolumeSpec } from "../../state/spec.ts";
import { idOf, jobSpec, nodeFacts, serviceSpec, TestCluster } from "../../test/fixtures/cluster.ts";
import { ROOM_WAIT_MS } from "../rollout/steps.ts";
import { withOwnData } from "../../test/fixtures/own-data.ts";

const DATA = {
  kind: "named",
  name: "data",
  target: "/data",
  readOnly: false,
  driver: null,
  shared: false,
} as const;
const LOGS = { ...DATA, name: "logs", target: "/logs" };
const HAS = ["shop_data"];

function database(changes: Partial<ServiceSpec> = {}): ServiceSpec {
  return serviceSpec("db", { volumes: [DATA], ...changes });
}

function on(name: string): Partial<ServiceSpec> {
  return { constraints: [{ attribute: "node.name", operator: "==", value: name }] };
}

/** A cluster of the nodes a to d, whose engines have these volumes. */
function clusterWith(volumes: Readonly<Record<string, readonly string[]>>): TestCluster {
  const cluster = new TestCluster();
  for (const name of ["a", "b", "c", "d"])
    cluster.admitWith(name, { volumes: volumes[name] ?? [] });
  return cluster;
}

function tell(cluster: TestCluster, name: string, facts: Partial<NodeFacts>): void {
  cluster.apply({ kind: "node-facts", node: idOf(name), facts: nodeFacts(name, facts) });
}

/** Lets the cluster settle. Returns for each task its node, or the reason why it has none. */
function places(cluster: TestCluster): readonly string[] {
  cluster.now += 10_000;
  cluster.settle();
  return cluster
    .live("shop")
    .map(
      ({ node, message }) =>
        node?.slice(3) ?? (typeof message === "string" ? message : message.code),
    );
}

function run(cluster: TestCluster, ...services: readonly ServiceSpec[]): readonly string[] {
  cluster.put("shop", ...services);
  return places(cluster);
}

function forget(cluster: TestCluster): void {
  expect(cluster.apply({ kind: "volume-forget", volume: "shop_data", slot: null }).kind).toBe(
    "done",
  );
}

describe("a volume that exists already", () => {
  test.each<[string, VolumeSpec]>([
    ["shop_data", DATA],
    ["shop_data", { ...DATA, readOnly: true }],
    ["own", { ...DATA, engineName: "own" }],
    ["outer", { ...DATA, engineName: "outer", isExternal: true }],
  ])("gets its task: %s %j", (name, volume) => {
    expect(run(clusterWith({ c: [name] }), database({ volumes: [volume] }))).toEqual(["c"]);
  });

  test("also gets the services that share other data with its service", () => {
    const reader = serviceSpec("a-reader", { volumes: [LOGS] });
    expect(run(clusterWith({ c: HAS }), reader, database({ volumes: [DATA, LOGS] }))).toEqual([
      "c",
      "c",
    ]);
  });

  test.each<[string, (cluster: TestCluster) => void]>([
    ["is down", (cluster) => cluster.liveness("c", "down")],
    ["has lost its engine", (cluster) => tell(cluster, "c", { drivers: [], engineId: null })],
    ["takes no tasks", (cluster) => tell(cluster, "c", { mayWork: false })],
  ])("is waited for if its node %s, until it is forgotten", (_, harm) => {
    const cluster = clusterWith({ c: HAS });
    harm(cluster);
    expect(run(cluster, database())).toEqual(["data-elsewhere"]);
    forget(cluster);
    expect(places(cluster)).toEqual(["a"]);
  });

  test("on two engines needs a constraint", () => {
    const cluster = clusterWith({ b: HAS, c: HAS });
    expect(run(cluster, database())).toEqual(["data-ambiguous"]);
    expect(run(cluster, database(on("a")))).toEqual(["data-elsewhere"]);
    expect(run(cluster, database({ ...on("c"), replicas: 2 }))).toEqual(["c", "c"]);
  });

  test.each([
    ["is one volume for nodes that share an engine", "127.0.0", "c"],
    [
      "is two volumes on copied machines whose engines have the same id",
      "10.0.0",
      "data-ambiguous",
    ],
  ])("%s", (_, network, place) => {
    const cluster = clusterWith({});
    for (const [i, name] of ["b", "c"].entries()) {
      const addresses = [`/ip4/${network}.${i + 1}/tcp/7400`];
      tell(cluster, name, { engineId: "one", addresses, volumes: HAS });
    }
    cluster.liveness("b", "down");
    expect(run(cluster, database())).toEqual([place]);
  });

  test("is not replaced by an empty one beside the service's other data", () => {
    const both = database({ volumes: [DATA, LOGS] });
    expect(run(clusterWith({ b: HAS, c: ["shop_logs"] }), both)).toEqual(["data-apart"]);
    const cluster = clusterWith({ c: ["shop_logs"] });
    run(cluster, database());
    run(cluster, both);
    cluster.now += ROOM_WAIT_MS;
    cluster.settle();
    expect(cluster.state.jobs.get("shop")?.rollouts).toMatchObject([
      { kind: "rollback", failure: { detail: { code: "data-apart" } } },
    ]);
  });

  test("keeps its service although the first task is rejected", () => {
    const cluster = clusterWith({ c: HAS });
    cluster.put("shop", database());
    cluster.pass();
    cluster.report(cluster.task("shop", "db", 1), "rejected");
    expect(places(cluster)).toEqual(["c"]);
  });

  test("is not found again after it was forgotten, but a copy on another node is", () => {
    const cluster = clusterWith({ c: HAS });
    run(cluster, database());
    cluster.apply({ kind: "job-stop", job: "shop", service: null });
    cluster.settle();
    forget(cluster);
    cluster.now += 600_000;
    for (const name of ["c", "d"]) tell(cluster, name, { volumes: ["other", ...HAS] });
    expect(run(cluster, database())).toEqual(["d"]);
  });

  test.each([
    ["does not count if it was made for a task that never started", 100, "b"],
    ["counts if it was made long after such a task", 60_000, "a"],
  ])("%s", (_, afterMs, node) => {
    const cluster = clusterWith({});
    cluster.put("shop", database());
    cluster.pass();
    cluster.report(cluster.task("shop", "db", 1), "rejected");
    cluster.now += afterMs;
    tell(cluster, "a", { volumes: HAS });
    expect(places(cluster)).toEqual([node]);
  });

  test("is never left unused while a replica starts with an empty one", async () => {
    const nodes = ["a", "b", "c", "d"];
    const cases = [
      fc.subarray(nodes),
      fc.subarray(nodes, { maxLength: 1 }),
      fc.integer({ min: 1, max: 4 }),
    ] as const;
    await fc.assert(
      fc.property(...cases, (holders, down, replicas) => {
        const cluster = clusterWith(Object.fromEntries(holders.map((name) => [name, HAS])));
        for (const name of down) cluster.liveness(name, "down");
        const used = run(cluster, withOwnData(database({ replicas }))).filter((place) =>
          nodes.includes(place),
        );
        expect(new Set(used).size).toBe(used.length);
        const hasEmpty = used.some((name) => !holders.includes(name));
        expect(hasEmpty && holders.some((name) => !used.includes(name))).toBe(false);
        const mayAllRun = down.length === 0 && holders.length <= replicas;
        expect(used.length).toBeGreaterThanOrEqual(mayAllRun ? replicas : 0);
      }),
    );
  });
});

test("a restored job runs on the machines with its data, and waits for those that are missing", () => {
  const path = {
    kind: "bind",
    source: "/srv",
    target: "/d",
    readOnly: false,
    shared: false,
  } as const;
  const service = withOwnData(database({ volumes: [path], replicas: 2 }));
  const old = clusterWith({});
  expect(run(old, service)).toEqual(["a", "b"]);
  const cluster = new TestCluster();
  cluster.admit("x");
  cluster.admitWith("y", { engineId: "engine-b" });
  const job = { spec: jobSpec("shop", service), stopped: [], version: 1, origin: null };
  cluster.apply({ kind: "job-restore", ...job, volumes: [...old.state.volumes.values()] });
  expect(places(cluster)).toEqual(["data-elsewhere", "y"]);
  cluster.admitWith("z", { engineId: "engine-a" });
  expect(places(cluster)).toEqual(["z", "y"]);
});

test.each<[string, readonly VolumeSpec[], number, readonly string[]]>([
  ["one replica stays with the volumes of its image", [], 1, ["d"]],
  [
    "replicas stay with their anonymous volumes",
    [{ kind: "anonymous", target: "/d", readOnly: false }],
    2,
    ["d", "d"],
  ],
  ["other replicas spread", [], 2, ["a", "d"]],
])("in an update, %s", (_, volumes, replicas, expected) => {
  const cluster = clusterWith({});
  run(cluster, database({ volumes, replicas, ...on("d") }));
  expect(run(cluster, database({ volumes, replicas }))).toEqual(expected);
});

test.each([1, 2, 10])(
  "a slot returns to its anonymous volumes after %i rejected tasks",
  (count) => {
    const cluster = clusterWith({});
    run(cluster, database({ volumes: [], ...on("d") }));
    const first = present(cluster.live("shop")[0], "the service runs");
    cluster.report(first, "running", { attempts: 2, startedAtMs: cluster.now });
    cluster.put("shop", database({ volumes: [], image: "misspelt" }));
    cluster.pass();
    cluster.work();
    for (let i = 0; i < count; i++) {
      cluster.now += 120_000;
      cluster.pass();
      cluster.report(cluster.task("shop", first.service, 1), "rejected", { startedAtMs: null });
    }
    expect(run(cluster, database({ volumes: [] }))).toEqual(["d"]);
  },
);

test.for(["c", "db", "cc"])(
  "adopted data decides between copies: the replicas run on %s",
  (text) => {
    const cluster = clusterWith({ a: HAS, b: HAS, c: HAS, d: HAS });
    const adopt = (slot: number, name: string): string =>
      cluster.apply({
        kind: "volume-adopt",
        volume: "shop_data",
        slot,
        job: "shop",
        node: idOf(name),
      }).kind;
    const homes = text.split("");
    expect(adopt(1, "nobody")).toBe("refused");
    expect(adopt(1, "a")).toBe("done");
    for (const [i, name] of homes.entries()) adopt(i + 1, name);
    expect(cluster.state.volumes.get("shop_data.1")?.isUsed).toBe(true);
    expect(run(cluster, database({ replicas: homes.length }))).toEqual(homes);
    expect(adopt(1, "a")).toBe("refused");
  },
);

test("a job cannot adopt a volume whose data another job has on another node", () => {
  const cluster = clusterWith({ a: HAS, b: HAS });
  const adopt = (job: string, name: string): string =>
    cluster.apply({ kind: "volume-adopt", volume: "shop_data", slot: 1, job, node: idOf(name) })
      .kind;
  expect([adopt("shop", "a"), adopt("blog", "a"), adopt("blog", "b")]).toEqual([
    "done",
    "done",
    "refused",
  ]);
});
