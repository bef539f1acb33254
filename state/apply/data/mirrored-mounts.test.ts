import { expect, test } from "vitest";
import { present } from "../../../lib/assert.ts";
import { idOf, jobPut, nodeFacts, serviceSpec } from "../../../test/fixtures/cluster.ts";
import { db, named } from "../../../test/fixtures/data-cluster.ts";
import { MirrorCluster, withMirror } from "../../../test/fixtures/mirror-cluster.ts";
import { composeContainer } from "../../../test/fixtures/take-over.ts";
import { mirrorOrders } from "../../data/mirror-orders.ts";
import { watchOf } from "../../data/watches.ts";
import type { ServiceSpec } from "../../spec.ts";
import { dueMirrorSteps } from "../../../scheduler/data/mirrors.ts";

/* How mirrored data meets other jobs, other nodes and Compose. */

const LATER_MS = 600_000;
const PATH = {
  kind: "bind",
  source: "/srv/db",
  target: "/p",
  readOnly: false,
  shared: false,
} as const;

function on(value: string): Pick<ServiceSpec, "constraints"> {
  return { constraints: [{ attribute: "node.name", operator: "==", value }] };
}

function settle(cluster: MirrorCluster): void {
  cluster.run();
  cluster.endDeployment();
  for (let round = 0; round < 3; round++) cluster.wait(LATER_MS);
}

function deploy(cluster: MirrorCluster, job: string, ...services: ServiceSpec[]): void {
  expect(cluster.put(job, ...services).kind).toBe("done");
  settle(cluster);
}

function mirrored(...services: ServiceSpec[]): MirrorCluster {
  const cluster = new MirrorCluster(...services);
  deploy(cluster, "j", ...services.map(withMirror));
  expect(cluster.disks).toEqual(["a", "b"]);
  return cluster;
}

function running(cluster: MirrorCluster): string[] {
  const tasks = cluster.live("j").filter(({ state }) => state === "running");
  return tasks.map(({ service, node }) => `${service} ${node?.slice(3)}`);
}

function loseEngine(cluster: MirrorCluster, name: string): void {
  const facts = nodeFacts(name, { drivers: ["process"] });
  cluster.apply({ kind: "node-facts", node: idOf(name), facts });
}

function sights(mark: number) {
  return { "j_db.1": { folder: "1 1", mark, isEmpty: false } };
}

function sidecar(name: string, of: string): ServiceSpec {
  return serviceSpec(name, { options: { volumesFrom: [of] } });
}

const NEEDS: Readonly<Record<string, Partial<ServiceSpec>>> = {
  port: { ports: [{ host: 5432, container: 5432, protocol: "tcp", mode: "host" }] },
  memory: { reservations: { cpuMilli: 100, memoryMib: 5000, diskMib: 0 } },
};

test.each(Object.entries(NEEDS))("a mirror moves if another job takes its %s", (_what, need) => {
  const cluster = mirrored(db(need));
  deploy(cluster, "k", serviceSpec("other", { ...need, ...on("b") }));
  expect(cluster.disks).toEqual(["a", "c"]);
});

test.each(Object.entries(NEEDS))("a new owner without the %s hands over again", (_what, need) => {
  const cluster = mirrored(db(need));
  cluster.liveness("c", "down");
  deploy(cluster, "k", serviceSpec("other", { ...need, ...on("b") }));
  cluster.liveness("a", "down");
  cluster.liveness("c", "ready");
  settle(cluster);
  expect(running(cluster)).toEqual(["db c"]);
});

test.each([
  ["a", ["b", "c"]],
  ["b", ["a", "c"]],
])("%s keeps its role while Docker restarts, but not if that is gone", (name, disks) => {
  const cluster = mirrored(db());
  loseEngine(cluster, name);
  cluster.wait(60_000);
  expect(cluster.disks).toEqual(["a", "b"]);
  settle(cluster);
  expect([cluster.disks, running(cluster)]).toEqual([disks, [`db ${disks[0]}`]]);
});

test("an earlier image stays while the owner's data may have gone back in time", () => {
  const cluster = mirrored(db());
  const resultOf = cluster.resultOf.bind(cluster);
  cluster.resultOf = (order, node) =>
    order.kind === "capture"
      ? { bytes: { "j_db.1": 1 }, sights: sights(7) }
      : resultOf(order, node);
  cluster.apply({ kind: "snapshot-create", job: "j" });
  cluster.run();
  cluster.liveness("c", "down");
  cluster.tell("a", { mirror: "mount-lost" });
  cluster.tell("a", { mirror: "mounted" });
  cluster.run();
  expect(cluster.set.mirror).toBeNull();

  const watch = watchOf(cluster.state, present(cluster.state.volumes.get("j_db.1"), "it exists"));
  const result = { sights: sights(3) };
  cluster.apply({ kind: "data-result", node: idOf("a"), order: watch?.id ?? "", result });
  cluster.liveness("c", "ready");
  settle(cluster);
  expect(mirrorOrders(cluster.state, idOf("b")).map(({ role }) => role)).toEqual(["former"]);
});

test("a lost mount also stops the tasks that have it through volumes_from", () => {
  const cluster = mirrored(db(), sidecar("first", "db"), sidecar("second", "first"));
  for (const name of ["b", "c"]) cluster.liveness(name, "down");
  cluster.run();
  cluster.silent.add("a");
  cluster.tell("a", { mirror: "mount-lost" });
  settle(cluster);
  expect(running(cluster)).toEqual([]);
});

test("a global reader gets the mirrored volume on each of its owners", () => {
  const volumes = [{ ...named("db"), readOnly: true }];
  const cluster = mirrored(db(), serviceSpec("reader", { type: "system", volumes }));
  const readers = () =>
    cluster.live("j").flatMap((it) => (it.service === "reader" && it.mirrored ? it.node : []));
  expect(readers()).toEqual([idOf("a")]);
  cluster.move("b");
  settle(cluster);
  expect(readers()).toEqual([idOf("b")]);
});

test("another job's reader follows a path into the mirror, and out of it", () => {
  const service = db({ volumes: [named("db"), PATH] });
  const cluster = new MirrorCluster(service);
  deploy(
    cluster,
    "k",
    serviceSpec("backup", { volumes: [{ ...PATH, readOnly: true }], ...on("a") }),
  );
  const protection = [null, PATH.target].map((target) => ({ target, mirror: true }));
  deploy(cluster, "j", { ...service, protection });
  expect(cluster.live("k")[0]?.mirrored).toContainEqual({ target: "/p", set: cluster.set.id });
  deploy(cluster, "j", {
    ...service,
    protection: protection.map((it) => ({ ...it, mirror: false })),
  });
  expect(cluster.live("k")).toMatchObject([
    expect.not.objectContaining({ mirrored: expect.anything() }),
  ]);
});

test("a service cannot have another job's mirrored volume and its own data", () => {
  const cluster = mirrored(db());
  const theirs = { ...named("shared"), engineName: "j_db", isExternal: true } as const;
  expect(cluster.put("k", serviceSpec("app", { volumes: [named("own"), theirs] }))).toMatchObject({
    fault: { message: expect.stringContaining("could not follow the mirror of j_db") },
  });
  expect(cluster.put("k", serviceSpec("app", { volumes: [theirs] })).kind).toBe("done");
});

test("a project that has moved on its node keeps its mirrored path", () => {
  const cluster = new MirrorCluster(serviceSpec("idle"));
  for (const folder of ["/root/app", "/srv/app"]) {
    const volumes = [{ ...PATH, source: `${folder}/data`, relative: "./data" }];
    cluster.apply({ ...jobPut("j", withMirror(db({ volumes }))), caller: idOf("a") });
    settle(cluster);
  }
  expect([...cluster.state.volumes.values()]).toMatchObject([
    { name: "j:/root/app/data", mirrorSet: expect.any(String) },
  ]);
});

test("a take-over is refused while the mirror has other data than Compose", () => {
  const cluster = mirrored(db());
  cluster.apply({ kind: "job-remove", job: "j", force: true, ignoresCompose: true });
  cluster.run();
  const mount = {
    kind: "named",
    source: "j_db",
    target: "/db",
    hasData: true,
    isOfImage: false,
    readOnly: false,
  } as const;
  const project = {
    node: idOf("a"),
    containers: [composeContainer({ mounts: [mount] })],
    volumes: ["j_db"],
  };
  const compose = { isTakeOver: true, projects: [project] };
  expect(cluster.apply({ ...jobPut("j", withMirror(db())), compose })).toMatchObject({
    fault: { message: expect.stringContaining("other data for j_db in a mirror") },
  });
});

test("a copy is on a third node, also after the mirror has moved", () => {
  const cluster = mirrored(db());
  const protection = [{ target: null, mirror: true, copies: 1, everyMs: 60_000 }];
  deploy(cluster, "j", db({ protection }));
  expect(cluster.kept).toContain("copy c");
  cluster.liveness("b", "down");
  settle(cluster);
  cluster.liveness("b", "ready");
  settle(cluster);
  expect([cluster.disks, cluster.kept]).toEqual([
    ["a", "c"],
    ["copy b", "left a"],
  ]);
});

test("a mirror leaves a full disk, but not again and again for a node that fails", () => {
  const cluster = mirrored(db());
  const facts = nodeFacts("b", { diskPressure: { disk: "engine", lacks: "bytes" } });
  cluster.apply({ kind: "node-facts", node: idOf("b"), facts });
  const resultOf = cluster.resultOf.bind(cluster);
  cluster.resultOf = (order, node) =>
    order.kind === "mirror" && order.role === "owner" && order.mirror?.node === idOf("c")
      ? { mirror: "link-lost" }
      : resultOf(order, node);
  cluster.run();
  const { epoch } = cluster.set;
  cluster.wait(200_000);
  expect([cluster.disks, cluster.set.epoch]).toEqual([["a", "b"], epoch]);
  cluster.resultOf = resultOf;
  settle(cluster);
  expect(cluster.disks).toEqual(["a", "c"]);
});

test("data whose mirror is off moves to another node without its image", () => {
  const cluster = mirrored(db());
  cluster.put("j", db());
  cluster.move("c");
  settle(cluster);
  expect(running(cluster)).toEqual(["db c"]);
  expect([...cluster.state.mirrorSets.values()]).toMatchObject([{ owner: idOf("a") }]);
});

test("a set does not go back and forth between a node without Docker and one without an image", () => {
  const cluster = mirrored(db());
  loseEngine(cluster, "a");
  cluster.liveness("c", "down");
  cluster.silent.add("b");
  cluster.wait(LATER_MS);
  cluster.tell("b", { mirror: "image-lost" });
  const { epoch } = cluster.set;
  for (let round = 0; round < 20; round++)
    for (const step of dueMirrorSteps(cluster.state, cluster.now)) cluster.apply(step);
  expect(cluster.set).toMatchObject({ owner: idOf("a"), epoch: epoch + 1 });
});
