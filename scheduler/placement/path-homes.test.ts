import { describe, expect, test } from "vitest";
import type { FoundPath } from "../../state/jobs/host-paths.ts";
import type { ServiceSpec, VolumeSpec } from "../../state/spec.ts";
import { idOf, jobPut, serviceSpec, type TestCluster } from "../../test/fixtures/cluster.ts";
import { bind, mounting, onNode, threeNodes } from "../../test/fixtures/host-paths.ts";
import { planRebalance } from "../maintenance/rebalance.ts";
import { withOwnData } from "../../test/fixtures/own-data.ts";

function found(path: string, kind: FoundPath["kind"], ...names: readonly string[]): FoundPath {
  return { path, kind, nodes: names.map(idOf) };
}

/** Lets the cluster settle. Returns the node of each task, sorted by service and slot. */
function places(cluster: TestCluster): string {
  cluster.now += 10_000;
  cluster.settle();
  return cluster
    .live("shop")
    .toSorted((a, b) => a.service.localeCompare(b.service) || a.slot - b.slot)
    .map(({ node }) => node?.slice(3) ?? "-")
    .join("");
}

function run(
  cluster: TestCluster,
  services: readonly ServiceSpec[],
  ...paths: readonly FoundPath[]
): string {
  cluster.apply({ ...jobPut("shop", ...services), ...(paths.length > 0 && { paths }) });
  return places(cluster);
}

function orders<T>(items: readonly T[]): readonly (readonly T[])[] {
  if (items.length <= 1) return [items];
  return items.flatMap((item, i) =>
    orders(items.toSpliced(i, 1)).map((rest) => [item].concat(rest)),
  );
}

const ON_C = found("/srv/db", "content", "c");
const db = mounting("db", "/srv/db");
const viewer = mounting("viewer", "/srv/db:ro");

describe("a path that was found", () => {
  const driver = { name: "local", options: { type: "none", o: "bind", device: "/srv/db" } };
  const named = { kind: "named", name: "v", target: "/v", readOnly: false, shared: false } as const;

  test.each<VolumeSpec>([
    bind("/srv/db"),
    bind("/srv/db:ro"),
    bind("/srv//db/"),
    { ...named, driver },
  ])("gets the task that mounts %j", (volume) => {
    expect(run(threeNodes(), [serviceSpec("db", { volumes: [volume] })], ON_C)).toBe("c");
  });

  test("gets every reader, but only one writer", () => {
    expect(run(threeNodes(), [{ ...viewer, replicas: 3 }], ON_C)).toBe("ccc");
    expect(run(threeNodes(), [withOwnData({ ...db, replicas: 3 })], ON_C)).toBe("cab");
  });

  test("gets the services that share a volume with its service", () => {
    const volume = { ...named, driver: null };
    const app = serviceSpec("app", { volumes: [volume] });
    expect(run(threeNodes(), [app, { ...db, volumes: [...db.volumes, volume] }], ON_C)).toBe("cc");
  });

  test("gives way to a constraint, a drain and a lack of room, but not to a cordon", () => {
    expect(run(threeNodes(), [{ ...db, ...onNode("b") }], ON_C)).toBe("b");
    for (const [availability, node] of [
      ["draining", "a"],
      ["cordoned", "c"],
    ] as const) {
      const cluster = threeNodes();
      cluster.apply({ kind: "node-availability", node: idOf("c"), availability });
      expect(run(cluster, [db], ON_C)).toBe(node);
    }
    const reservations = { cpuMilli: 3000, memoryMib: 64, diskMib: 0 };
    expect(run(threeNodes(), [{ ...viewer, reservations, replicas: 2 }], ON_C)).toBe("ca");
  });

  test.each([
    ["content", "c"],
    ["empty", "a"],
  ] as const)("with the kind %s gets the task after a rejection on %s", (kind, node) => {
    const cluster = threeNodes();
    cluster.apply({ ...jobPut("shop", db), paths: [found("/srv/db", kind, "c")] });
    cluster.pass();
    expect(cluster.task("shop", "db", 1).node).toBe(idOf("c"));
    cluster.report(cluster.task("shop", "db", 1), "rejected");
    cluster.pass();
    expect(places(cluster)).toBe(node);
  });

  test("moves no running task, changes no version, and outlasts a submission without a search", () => {
    const cluster = threeNodes();
    expect(run(cluster, [viewer])).toBe("a");
    expect(cluster.apply({ ...jobPut("shop", viewer), paths: [ON_C] })).toMatchObject({
      changed: false,
    });
    expect(places(cluster)).toBe("a");
    expect(run(cluster, [{ ...viewer, environment: { V: "2" } }])).toBe("c");
    run(cluster, [viewer], found("/srv/db", "none"));
    expect(cluster.state.jobs.get("shop")?.foundPaths ?? []).toEqual([]);
  });

  test("counts for a single service too, whose repeated write may find something else", () => {
    const cluster = threeNodes();
    const put = { kind: "service-put", job: "shop", service: db, ifIndex: 0 } as const;
    cluster.apply({ ...put, paths: [ON_C] }, "key");
    expect(cluster.state.cachedOutcome("key", put)).toMatchObject({ kind: "done" });
    expect(places(cluster)).toBe("c");
  });

  test("is not left in a rebalance", () => {
    const cluster = threeNodes();
    run(cluster, [{ ...viewer, replicas: 3 }], ON_C);
    expect(planRebalance(cluster.state, [...cluster.state.jobs.values()], cluster.now)).toEqual([]);
  });
});

describe("services that see each other's files", () => {
  const [one, two] = [mounting("one", "/srv/shop/one"), mounting("two", "/srv/shop/two")];
  const copier = mounting("copier", "/srv/shop:ro");

  test.each([
    ["a reader and its writer", [db, viewer], "aa"],
    ["a writer with a constraint", [{ ...db, ...onNode("c") }, viewer], "cc"],
    ["more readers than writers", [db, { ...viewer, replicas: 3 }], "aaaa"],
    ["a folder and its subfolders", [one, two, copier], "aaa"],
    ["a reader below a writer", [db, mounting("viewer", "/srv/db/logs:ro")], "aa"],
  ])("share a node in each order: %s", (_, services, nodes) => {
    for (const order of orders(services)) expect(run(threeNodes(), order)).toBe(nodes);
  });

  test("share a node slot by slot", () => {
    for (const order of orders([one, copier].map((each) => withOwnData({ ...each, replicas: 2 }))))
      expect(run(threeNodes(), order)).toBe("abab");
  });

  test("go where the folder of one of them was found", () => {
    for (const order of orders([one, two, copier]))
      expect(run(threeNodes(), order, found("/srv/shop/two", "content", "c"))).toBe("ccc");
  });

  test("join the one that runs already", () => {
    for (const [first, second] of [
      [one, copier],
      [copier, one],
    ] as const) {
      const cluster = threeNodes();
      run(cluster, [first]);
      expect(run(cluster, [first, second])).toBe("aa");
    }
  });

  test("all run although their constraints keep them apart", () => {
    const services = [{ ...one, ...onNode("b") }, { ...two, ...onNode("c") }, copier];
    expect(run(threeNodes(), services)).toMatch(/^[bc]bc$/);
  });

  test("stay together in a drain", () => {
    const cluster = threeNodes();
    run(cluster, [one, copier]);
    cluster.apply({ kind: "node-availability", node: idOf("a"), availability: "draining" });
    expect(places(cluster)).toBe("aa");
  });

  test("are spread on a network file system", () => {
    expect(run(threeNodes(), [copier, one], found("/srv/shop", "shared"))).toBe("ab");
  });

  test.each(["/:ro", "/proc:ro", "/var/run/docker.sock", "/srv/shopping:ro"])(
    "do not include one that mounts %s",
    (mount) => {
      expect(run(threeNodes(), [mounting("agent", mount), one])).toBe("ab");
    },
  );
});

test("an update keeps replicas with a volume of their image on their node", () => {
  const cluster = threeNodes();
  const cache = serviceSpec("cache", { replicas: 2 });
  expect(run(cluster, [{ ...cache, ...onNode("a") }])).toBe("aa");
  for (const task of cluster.live("shop")) cluster.report(task, "running", { hasVolumes: true });
  expect(run(cluster, [cache])).toBe("aa");
});

function update(cluster: TestCluster, next: ServiceSpec, path: FoundPath): string {
  run(cluster, [{ ...next, environment: { NEW: "1" } }], path);
  for (let round = 0; round < 3; round++) places(cluster);
  expect(cluster.task("shop", "viewer", 1).spec.environment).toEqual({ NEW: "1" });
  return places(cluster);
}

describe("an update whose old task holds a port", () => {
  const ports = [{ container: 80, host: 80, protocol: "tcp" }] as const;
  const old = { ...viewer, ports };

  test("stays with its anonymous volume although another node has its path too", () => {
    const anonymous = { kind: "anonymous", target: "/state", readOnly: false } as const;
    const service = { ...old, volumes: [...old.volumes, anonymous] };
    const [cluster, path] = [threeNodes(), found("/srv/db", "content", "a", "b")];
    expect(run(cluster, [service], path)).toBe("a");
    expect(update(cluster, service, path)).toBe("a");
  });

  test.each([viewer, db])("goes to a new path of $name that other nodes have", ({ volumes }) => {
    const cluster = threeNodes();
    expect(run(cluster, [{ ...old, volumes: [] }])).toBe("a");
    const path = found("/srv/db", "content", "b", "c");
    expect(update(cluster, { ...old, volumes }, path)).toMatch(/^[bc]$/);
  });
});
