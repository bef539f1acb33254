import { expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { fault } from "../../lib/errors.ts";
import { keptOf } from "../../state/data/kept.ts";
import { orderId, ordersOf } from "../../state/data/orders.ts";
import { IN_PLACE, openOperations } from "../../state/data/records.ts";
import { isLastResort } from "../../state/data/risk.ts";
import { SnapshotDecoder, snapshotChunks } from "../../state/snapshot/snapshot.ts";
import type { VolumeSpec } from "../../state/spec.ts";
import { idOf, serviceSpec } from "../../test/fixtures/cluster.ts";
import { copied, DataCluster, DB, db, MOUNT, named } from "../../test/fixtures/data-cluster.ts";
import { awaits, ONCE } from "../../test/fixtures/release-cluster.ts";
import { dueRequests } from "./due.ts";
import { withOwnData } from "../../test/fixtures/own-data.ts";

test("services that share data move together, also through other volumes and with a sidecar", () => {
  const dependsOn = [
    { service: "db", condition: "started", isRequired: true, restarts: true },
  ] as const;
  const cluster = new DataCluster(
    db(),
    serviceSpec("dump", { volumes: [named("db"), named("dumps")] }),
    serviceSpec("send", { volumes: [named("dumps")] }),
    serviceSpec("side", { options: { networkMode: "service:db" }, dependsOn }),
    serviceSpec("other", { volumes: [named("other")] }),
  );
  cluster.move("b");
  cluster.run();
  expect(cluster.places).toEqual(["a", "b", "b", "b", "b"]);
  expect(cluster.kept).toEqual(["left a"]);
});

const HARMS: Record<string, (cluster: DataCluster) => unknown> = {
  "a dead target": (cluster) => cluster.liveness("b", "down"),
  "a full target": (cluster) => cluster.full.add("b"),
  "a removed target": (cluster) =>
    cluster.apply({ kind: "node-remove", node: idOf("b"), force: true }),
  "a cancellation": (cluster) => cluster.apply({ kind: "data-cancel", operation: cluster.last.id }),
  "a drained target": (cluster) =>
    cluster.apply({ kind: "node-availability", node: idOf("b"), availability: "draining" }),
  "a dead source": (cluster) => [
    cluster.liveness("a", "down"),
    cluster.run(),
    cluster.liveness("a", "ready"),
  ],
};

test.each(
  Object.keys(HARMS).flatMap((harm) =>
    (["precopy", "stop", "final"] as const).map((phase) => [harm, phase] as const),
  ),
)("%s in the phase %s leaves the service at its source", (harm, phase) => {
  const cluster = new DataCluster(db({ restart: { ...db().restart, condition: "none" } }));
  cluster.move("b");
  cluster.run(phase);
  HARMS[harm]?.(cluster);
  cluster.run();
  expect([cluster.places, cluster.kept, openOperations(cluster.state)]).toEqual([["a"], [], []]);
});

test("if the target dies after the change of owner, a recovery from the source ends the wait", () => {
  const cluster = new DataCluster(db());
  cluster.move("b");
  cluster.run("install");
  cluster.liveness("b", "down");
  cluster.wait(86_400_000);
  expect(cluster.places).toEqual(["data-held"]);
  cluster.recover("a", IN_PLACE);
  cluster.run();
  cluster.liveness("b", "ready");
  expect(cluster.places).toEqual(["a"]);
  expect(cluster.recover("b", IN_PLACE, true)).toMatchObject({ fault: { code: "not-found" } });
});

test("a move in progress refuses all else, takes a deploy along, and survives a snapshot", () => {
  const cluster = new DataCluster(db());
  const first = cluster.move("b");
  cluster.run("final");
  expect(cluster.move("b")).toEqual({ ...first, changed: false });
  const others = [
    cluster.move("c"),
    cluster.apply({ kind: "volume-forget", ...DB }),
    cluster.apply({ kind: "volume-adopt", ...DB, job: "j", node: idOf("c") }),
  ];
  for (const outcome of others) expect(outcome).toMatchObject({ fault: { code: "conflict" } });
  const decoder = new SnapshotDecoder();
  for (const chunk of snapshotChunks(cluster.state.freeze())) decoder.add(chunk);
  expect(ordersOf(decoder.finish(), idOf("b"))).toMatchObject([{ kind: "fetch", from: "stopped" }]);
  cluster.put("j", db({ volumes: [named("db"), named("new")] }));
  cluster.run();
  cluster.wait(10_000);
  expect([cluster.places, cluster.state.volumes.get("j_new.1")?.nodeName]).toEqual([["b"], "b"]);
});

test("a folder of the machine moves only if it is named", () => {
  const cluster = new DataCluster(
    db({ volumes: [named("db"), { kind: "bind", source: "/srv/x", target: "/x", ...MOUNT }] }),
  );
  expect(cluster.move("b")).toMatchObject({ fault: { details: { paths: ["/srv/x"] } } });
  cluster.move("b", ["/srv/x"]);
  cluster.run();
  expect(cluster.places).toEqual(["b"]);
});

test("a drain moves one dataset after the other, each to a node with room", () => {
  const reservations = { cpuMilli: 1_500, memoryMib: 1, diskMib: 0 };
  const cluster = new DataCluster(
    db({ reservations }),
    serviceSpec("two", { volumes: [named("two")] }),
  );
  cluster.admitWith("0", {
    resources: { cpuMilli: 50, memoryMib: 999, diskMib: 999 },
  });
  cluster.move("0");
  cluster.run();
  expect(cluster.last).toMatchObject({ failure: { code: "cannot-place" }, results: [] });
  cluster.apply({
    kind: "node-availability",
    node: idOf("a"),
    availability: "draining",
    withData: true,
  });
  cluster.run("final");
  expect(openOperations(cluster.state).map(({ phase }) => phase)).toEqual(["final", "queued"]);
  cluster.run();
  expect(cluster.places).toEqual(["b", "c"]);
});

test("no new replica begins on outdated data until it is pruned", () => {
  const cluster = new DataCluster(copied(1));
  cluster.wait(10_000);
  cluster.move("b");
  cluster.run();
  cluster.put("j", withOwnData(db({ replicas: 3 })));
  cluster.run();
  expect(cluster.places).toEqual(["b", "c", "data-outdated"]);
  expect(cluster.move("c")).toMatchObject({ fault: { code: "conflict" } });
  cluster.apply({ kind: "data-prune", kept: [{ ...DB, node: idOf("a"), generation: IN_PLACE }] });
  cluster.settle();
  expect(cluster.places).toContain("data-outdated");
  cluster.run();
  expect(cluster.places).toEqual(["b", "c", "a"]);
});

test("a copy goes to another datacenter, and stays until another node has a newer one", () => {
  const cluster = new DataCluster(copied(1));
  cluster.admitWith("far", { datacenter: "dc2" });
  cluster.wait(10_000);
  const { id } = cluster.last;
  cluster.full.add("far");
  cluster.wait(59_000);
  expect(cluster.last.id).toBe(id);
  cluster.wait(1_000);
  expect([cluster.last.phase, cluster.kept]).toEqual(["failed", ["copy far"]]);
  cluster.wait(60_000);
  expect(cluster.kept).toEqual(["copy b"]);
});

test("copies of an empty volume never replace those of forgotten data", () => {
  const cluster = new DataCluster(copied(2));
  cluster.wait(10_000);
  cluster.liveness("a", "down");
  cluster.wait(86_400_000);
  expect(cluster.places).toEqual(["data-elsewhere"]);
  cluster.apply({ kind: "volume-forget", ...DB });
  for (let i = 0; i < 3; i++) cluster.wait(60_000);
  expect(cluster.kept).toEqual(["copy b", "copy c", "copy c", "left a"]);
});

test.each([
  [100_000, "at-most-one", "b"],
  [69_000, "at-most-one", "data-elsewhere"],
  [100_000, "at-least-one", "data-elsewhere"],
] as const)(
  "with a largest age of %d ms and %s, a lost service ends as %s",
  (maxAgeMs, partition, place) => {
    const cluster = new DataCluster(
      db({
        partition,
        protection: [{ target: null, copies: 1, recover: { afterMs: 70_000, maxAgeMs } }],
      }),
    );
    cluster.wait(10_000);
    cluster.liveness("a", "down");
    cluster.wait(69_000);
    expect(cluster.places).toEqual(["data-elsewhere"]);
    cluster.wait(1_000);
    expect(cluster.places).toEqual([place]);
  },
);

test.each([
  ["stage", "a"],
  ["install", "b"],
] as const)("if the owner returns in the phase %s, the service runs on %s", (phase, place) => {
  const cluster = new DataCluster(copied(1));
  cluster.wait(10_000);
  const { id } = cluster.task("j", "db", 1);
  cluster.liveness("a", "down");
  cluster.recover("b", cluster.last.generation);
  cluster.run(phase);
  cluster.liveness("a", "ready", [id]);
  cluster.run();
  expect(cluster.places).toEqual([place]);
});

test("a job that is submitted during a deletion waits for it, and then begins anew", () => {
  const cluster = new DataCluster(copied(1));
  const deletion = { kind: "delete", node: idOf("a"), name: "j_db" } as const;
  cluster.wait(10_000);
  expect(cluster.ask(deletion)).toMatchObject({ fault: { code: "conflict" } });
  cluster.apply({ kind: "job-remove", job: "j", force: true });
  cluster.run();
  cluster.ask(deletion);
  cluster.put("j", db());
  cluster.settle();
  expect(cluster.places).toEqual(["data-held"]);
  cluster.run();
  expect([cluster.task("j", "db", 1).usedVolumes, cluster.kept]).toEqual([[], []]);
});

test("a round backs up the data before the state, and tries a failure again", () => {
  const cluster = new DataCluster(
    db(),
    serviceSpec("cache", {
      volumes: [named("cache")],
      protection: [{ target: null, backup: false }],
    }),
  );
  const keep = { last: 1, daily: 0, weekly: 0, monthly: 0 };
  cluster.apply({
    kind: "backup-target-put",
    target: { name: "t", repository: "/t", everyMs: 86_400_000, keep },
  });
  const saved = () => [...cluster.state.volumes.values()].map(({ backups }) => backups?.[0]?.atMs);
  cluster.full.add("a");
  cluster.wait(10_000);
  expect([saved(), cluster.last.request.kind]).toEqual([[undefined, undefined], "state-backup"]);
  cluster.full.clear();
  cluster.wait(300_000);
  expect(saved()).toEqual([cluster.now, undefined]);
  cluster.wait(1_000);
  expect(cluster.state.backupTargets.get("t")?.savedAtMs).toBe(cluster.now);
  expect([...dueRequests(cluster.state, cluster.now + 3_600_000)]).toEqual([]);
});

test.each(["copy", "backup"])(
  "a %s that needs too long a pause is tried ever more rarely",
  (kind) => {
    const setting = { target: null, copies: kind === "copy" ? 1 : 0, everyMs: 7_200_000 };
    const cluster = new DataCluster(db({ protection: [setting] }));
    const keep = { last: 1, daily: 0, weekly: 0, monthly: 0 };
    const target = { name: "t", repository: "/t", everyMs: setting.everyMs, keep };
    if (kind === "backup") cluster.apply({ kind: "backup-target-put", target });
    cluster.failure = fault("conflict", "The pause is too long", "", { maxPauseMs: 5_000 });
    cluster.full.add("a");
    const triesIn = (minutes: number): number =>
      Array.from({ length: minutes }).filter(() => {
        cluster.wait(60_000);
        return [...cluster.state.dataOperations.values()].some(
          ({ request, createdAtMs }) => request.kind === kind && createdAtMs === cluster.now,
        );
      }).length;
    expect(triesIn(130)).toBeOneOf([6, 7]);
    expect(triesIn(240)).toBe(2);
    cluster.put("j", db({ protection: [{ ...setting, maxPauseMs: 9_000 }] }));
    expect(triesIn(6)).toBeGreaterThan(0);
  },
);

test.each(["copy", "backup"])(
  "a %s of old data soon follows one pause that was too long",
  (kind) => {
    const cluster = new DataCluster(db());
    cluster.wait(86_400_000);
    cluster.failure = fault("conflict", "The pause is too long", "", { maxPauseMs: 5_000 });
    cluster.full.add("a");
    const keep = { last: 1, daily: 0, weekly: 0, monthly: 0 };
    const target = { name: "t", repository: "/t", everyMs: 7_200_000, keep };
    if (kind === "backup") cluster.apply({ kind: "backup-target-put", target });
    else cluster.put("j", db({ protection: [{ target: null, copies: 1, everyMs: 7_200_000 }] }));
    const phases = () =>
      [...cluster.state.dataOperations.values()]
        .filter(({ request }) => request.kind === kind)
        .map(({ phase }) => phase);
    cluster.wait(10_000);
    expect(phases()).toEqual(["failed"]);
    cluster.full.clear();
    cluster.wait(20_000);
    expect(phases()).toEqual(["done"]);
  },
);

const HOME = "/var/lib/orch-data/j";
const folder = (path: string): VolumeSpec => ({
  kind: "bind",
  source: `${HOME}/${path}`,
  relative: `./${path}`,
  target: `/${path}`,
  ...MOUNT,
});
const NESTED = [
  ["data", "data/db"],
  ["data/db", "data"],
];

/** The service has changed its mount, so the record of the old one is left over on `a`. */
function remounted(old: string, now: string): DataCluster {
  const cluster = new DataCluster(db({ volumes: [named("db"), folder(old)] }));
  cluster.put("j", db({ volumes: [named("db"), folder(now)] }));
  cluster.run();
  return cluster;
}

test.each(NESTED)("pruning the folder %s does not delete the live folder %s", (old, now) => {
  const [cluster, volume] = [remounted(old, now), { volume: `j:${HOME}/${old}`, slot: 1 }];
  cluster.apply({ kind: "volume-forget", ...volume });
  const kept = [{ ...volume, node: idOf("a"), generation: IN_PLACE }];
  expect(cluster.apply({ kind: "data-prune", kept })).toMatchObject({
    fault: { code: "conflict" },
  });
  expect(ordersOf(cluster.state, idOf("a"))).toEqual([]);
});

test.each(NESTED)("moving the folder %s does not replace the live folder %s", (old, now) => {
  const cluster = remounted(old, now);
  cluster.move("b");
  cluster.run();
  expect(
    cluster.ask({ kind: "move", volume: `j:${HOME}/${old}`, slot: 1, node: idOf("b"), paths: [] }),
  ).toMatchObject({ fault: { code: "conflict" } });
});

test("a move does not replace the folder of another job", () => {
  const path: VolumeSpec = { kind: "bind", source: "/srv/x", target: "/x", ...MOUNT };
  const cluster = new DataCluster(db({ volumes: [named("db"), path] }));
  cluster.apply({ kind: "volume-adopt", volume: "k:/srv/x", slot: 1, job: "k", node: idOf("b") });
  expect(cluster.move("b", ["/srv/x"])).toMatchObject({ fault: { code: "conflict" } });
});

test("a reinstalled machine inherits no order to delete what is now its live data", () => {
  const cluster = new DataCluster(db());
  cluster.move("b");
  cluster.run();
  cluster.liveness("a", "down");
  cluster.apply({ kind: "data-prune", kept: [{ ...DB, node: idOf("a"), generation: IN_PLACE }] });
  cluster.admitWith("again", { engineId: "engine-a" });
  cluster.move("again");
  cluster.run();
  cluster.apply({ kind: "node-remove", node: idOf("a"), force: true });
  expect([cluster.places, ordersOf(cluster.state, idOf("again"))]).toEqual([["again"], []]);
});

test("a half-installed volume stays incomplete if a recovery lacks it, or if it is forgotten", () => {
  const cluster = new DataCluster(
    db({ volumes: [named("db"), named("files")], protection: [{ target: "/db", copies: 1 }] }),
  );
  cluster.wait(10_000);
  const { generation } = cluster.last;
  cluster.move("b");
  cluster.run("install");
  cluster.full.add("b");
  cluster.run();
  cluster.full.clear();
  expect(cluster.recover("b", generation).kind).toBe("done");
  cluster.run();
  expect([cluster.last.phase, cluster.places]).toEqual(["done", ["data-held"]]);
  cluster.apply({ kind: "volume-forget", volume: "j_files", slot: 1 });
  cluster.run();
  expect(cluster.places).toEqual(["data-outdated"]);
});

test("an install on a dead node holds up no other move from its source", () => {
  const cluster = new DataCluster(db(), serviceSpec("two", { volumes: [named("two")] }));
  cluster.move("b");
  cluster.run("install");
  cluster.liveness("b", "down");
  cluster.ask({ kind: "move", volume: "j_two", slot: 1, node: idOf("c"), paths: [] });
  cluster.run();
  expect(cluster.task("j", "two", 1).node).toBe(idOf("c"));
});

test.each([
  ["a", { stopping: ["j.db"], cleared: [] }],
  ["b", { stopping: [], cleared: [{ name: "j_more" }] }],
])("a download on %s knows what its install will stop and clear", (node, ahead) => {
  const cluster = new DataCluster(db({ volumes: [named("db"), named("more")] }));
  const keep = { last: 1, daily: 0, weekly: 0, monthly: 0 };
  const target = { name: "t", repository: "/t", everyMs: null, keep };
  cluster.apply({ kind: "backup-target-put", target });
  if (node === "b") cluster.liveness("a", "down");
  const from = { target: "t", snapshot: "0".repeat(64), dateMs: 1 };
  cluster.ask({ kind: "restore", ...DB, others: [], node: idOf(node), ...from });
  cluster.run("download");
  expect(ordersOf(cluster.state, idOf(node))).toMatchObject([{ kind: "download", ...ahead }]);
});

test("a restore that waits for a dead node holds up no backup", () => {
  const cluster = new DataCluster(db());
  const keep = { last: 1, daily: 0, weekly: 0, monthly: 0 };
  cluster.apply({
    kind: "backup-target-put",
    target: { name: "t", repository: "/t", everyMs: 60_000, keep },
  });
  const from = { target: "t", snapshot: "s", dateMs: 0 };
  cluster.ask({ kind: "restore", ...DB, others: [], node: null, ...from });
  cluster.run("install");
  cluster.liveness("a", "down");
  cluster.wait(60_000);
  expect(cluster.state.backupTargets.get("t")?.savedAtMs).toBe(cluster.now);
});

test("a copy does not wait for a backup that is still queued", () => {
  const cluster = new DataCluster(serviceSpec("big", { volumes: [named("big")] }), copied(1));
  const keep = { last: 1, daily: 0, weekly: 0, monthly: 0 };
  cluster.apply({
    kind: "backup-target-put",
    target: { name: "t", repository: "/t", everyMs: null, keep },
  });
  cluster.apply({ kind: "backup-round", target: "t", isScheduled: false });
  cluster.now += 10_000;
  for (const command of dueRequests(cluster.state, cluster.now)) cluster.apply(command);
  cluster.run("capture");
  expect(cluster.last).toMatchObject({ request: { kind: "copy" }, phase: "capture" });
  cluster.run();
  expect(openOperations(cluster.state)).toEqual([]);
});

test("a recovered cluster does not go back to a copy before the owner has joined again", () => {
  const recover = { afterMs: 600_000, maxAgeMs: 3_600_000 };
  const cluster = new DataCluster(
    db({ partition: "at-most-one", protection: [{ target: null, copies: 1, recover }] }),
  );
  cluster.wait(10_000);
  cluster.apply({ kind: "cluster-recover", clusterId: "new", joinSecret: "new", node: idOf("b") });
  cluster.wait(1_000);
  cluster.admitWith("again", { engineId: "engine-a" });
  expect(cluster.state.volumes.get("j_db.1")?.nodeName).toBe("again");
});

test("no replica begins on outdated data of a machine that has joined as a new node", () => {
  const cluster = new DataCluster(db());
  cluster.move("b");
  cluster.run();
  cluster.liveness("a", "down");
  cluster.admitWith("again", { engineId: "engine-a", volumes: ["j_db"] });
  cluster.put("j", withOwnData(db({ replicas: 3 })));
  cluster.run();
  expect(cluster.places).toEqual(["b", "c", "data-outdated"]);
});

test.each([
  ["/srv/db", 0],
  ["/var/lib/orch-data/j/db", 1],
])("the prune of a volume that binds %s gives %d orders", (device, orders) => {
  const driver = { name: "local", options: { o: "bind", device } };
  const cluster = new DataCluster(db({ volumes: [Object.assign(named("db"), { driver })] }));
  cluster.move("b");
  cluster.run();
  cluster.apply({ kind: "data-prune", kept: [{ ...DB, node: idOf("a"), generation: IN_PLACE }] });
  expect([cluster.kept, ordersOf(cluster.state, idOf("a")).length]).toEqual([[], orders]);
});

test.each([
  ["moved", true, 0],
  ["forgotten", true, 0],
  ["moved", false, 1],
  ["forgotten", false, 1],
])("the prune of a %s volume that is external (%s) gives %d orders", (how, isExternal, orders) => {
  const external = isExternal && ({ engineName: "pg", isExternal } as const);
  const volume = isExternal ? "pg" : "j_db";
  const cluster = new DataCluster(db({ volumes: [Object.assign(named("db"), external)] }));
  if (how === "moved") cluster.ask({ kind: "move", volume, slot: 1, node: idOf("b"), paths: [] });
  else cluster.apply({ kind: "job-remove", job: "j", force: true });
  cluster.run();
  if (how === "forgotten") cluster.apply({ kind: "volume-forget", volume, slot: 1 });
  const kept = [{ volume, slot: 1, node: idOf("a"), generation: IN_PLACE }];
  expect(cluster.apply({ kind: "data-prune", kept })).toMatchObject({ changed: true });
  expect(ordersOf(cluster.state, idOf("a"))).toHaveLength(orders);
});

/** Replica 1 has its own data on `a`, and replica 2 on `b`. */
function apart(): DataCluster {
  const recover = { afterMs: 70_000, maxAgeMs: 3_600_000 };
  const service = withOwnData(
    db({
      partition: "at-most-one",
      protection: [{ target: null, copies: 1, everyMs: 60_000, recover }],
    }),
  );
  const cluster = new DataCluster(service);
  cluster.put("j", { ...service, replicas: 2 });
  cluster.settle();
  return cluster;
}

test("the copy of a replica goes to a node where it can be recovered", () => {
  const cluster = apart();
  cluster.wait(10_000);
  expect([cluster.places, cluster.kept]).toEqual([
    ["a", "b"],
    ["copy c", "copy c"],
  ]);
  cluster.liveness("a", "down");
  cluster.wait(70_000);
  expect(cluster.task("j", "db", 1).node).toBe(idOf("c"));
});

test("no recovery is tried on a node with another replica", () => {
  const cluster = apart();
  cluster.liveness("c", "down");
  cluster.wait(10_000);
  expect(cluster.kept).toEqual(["copy a", "copy b"]);
  cluster.liveness("a", "down");
  expect([...dueRequests(cluster.state, cluster.now + 70_000)]).toEqual([]);
});

test.each(["a batch task", "an earlier move"])("copies go on while a move waits for %s", (what) => {
  const restart = { ...db().restart, condition: "none" } as const;
  const other =
    what === "a batch task"
      ? serviceSpec("import", { type: "batch", volumes: [named("db")], restart })
      : serviceSpec("two", { volumes: [named("two")] });
  const cluster = new DataCluster(copied(1), other);
  cluster.admit("slow");
  cluster.silent.add("slow");
  cluster.ask({ kind: "move", volume: "j_two", slot: 1, node: idOf("slow"), paths: [] });
  cluster.move("b");
  const { id } = cluster.last;
  for (let i = 0; i < 3; i++) cluster.wait(60_000);
  expect(cluster.state.dataOperations.get(id)?.phase).toBe("queued");
  expect([...cluster.state.keptData.values()]).toMatchObject([{ kind: "copy", atMs: cluster.now }]);
  cluster.silent.clear();
  if (what === "a batch task") cluster.report(cluster.task("j", "import", 1), "complete");
  cluster.run();
  expect(cluster.task("j", "db", 1).node).toBe(idOf("b"));
});

test.each([
  ["mounts the data", { volumes: [named("db")] }],
  ["only calls the database", {}],
] as const)("a move waits for a migration that %s", (_, changes) => {
  const step = serviceSpec("migrate", { ...ONCE, ...changes });
  const cluster = new DataCluster(db(), step, serviceSpec("web", awaits("migrate")));
  const tasks = () => ["db", "migrate"].map((name) => cluster.task("j", name, 1));
  const before = tasks().map(({ id }) => ({ id, state: "running", desired: "running" }));
  cluster.move("b");
  cluster.wait(60_000);
  expect(tasks()).toMatchObject(before);
  cluster.report(cluster.task("j", "migrate", 1), "complete", { exitCode: 0 });
  cluster.run();
  expect(cluster.task("j", "db", 1).node).toBe(idOf("b"));
});

test("a move does not wait for a migration whose database does not run", () => {
  const step = serviceSpec("migrate", ONCE);
  const cluster = new DataCluster(db(), step, serviceSpec("web", awaits("migrate")));
  cluster.apply({ kind: "job-stop", job: "j", service: "db" });
  cluster.settle();
  cluster.move("b");
  cluster.run();
  expect([cluster.last.phase, cluster.task("j", "migrate", 1).state]).toEqual(["done", "running"]);
});

test("no automatic recovery starts with the files that its target has in a folder", () => {
  const recover = { afterMs: 70_000, maxAgeMs: 3_600_000 };
  const cluster = new DataCluster(
    db({
      partition: "at-most-one",
      volumes: [named("db"), { kind: "bind", source: "/srv/x", target: "/x", ...MOUNT }],
      protection: [{ target: null, copies: 2, everyMs: 60_000, recover }],
    }),
  );
  cluster.wait(10_000);
  cluster.liveness("a", "down");
  expect([...dueRequests(cluster.state, cluster.now + 70_000)]).toEqual([]);
  // The next owner dies before a task has used the folder there.
  cluster.recover("b", cluster.last.generation);
  cluster.run("install");
  const { id: operation, phase, targets } = cluster.last;
  cluster.apply({ kind: "data-result", node: idOf("b"), order: orderId(cluster.last), result: {} });
  cluster.apply({ kind: "data-step", operation, phase, targets, failure: null });
  expect(cluster.state.volumes.get("j:/srv/x.1")).toMatchObject({ nodeName: "b", isUsed: false });
  cluster.liveness("b", "down");
  expect([...dueRequests(cluster.state, cluster.now + 70_000)]).toEqual([]);
});

test.each([
  ["had no lease", { partition: "at-least-one" }, "db"],
  ["had no lease, and another name", { partition: "at-least-one" }, "renamed"],
  ["may take longer to stop", { partition: "at-most-one", stopGraceMs: 600_000 }, "db"],
] as const)("a deploy starts no automatic recovery if the lost task %s", (_, before, name) => {
  const cluster = new DataCluster({ ...copied(1), ...before });
  cluster.wait(10_000);
  cluster.liveness("a", "down");
  cluster.wait(100_000);
  const recover = { afterMs: 70_000, maxAgeMs: 3_600_000 };
  const protection = [{ target: null, copies: 1, recover }];
  cluster.put("j", db({ name, partition: "at-most-one", protection }));
  cluster.run();
  cluster.wait(1_000);
  const owner = () => cluster.state.volumes.get("j_db.1")?.nodeName;
  expect(owner()).toBe("a");
  cluster.wait(700_000);
  expect(owner()).toBe(before.partition === "at-most-one" ? "b" : "a");
});

const TARGET = {
  name: "t",
  repository: "/t",
  everyMs: null,
  keep: { last: 1, daily: 0, weekly: 0, monthly: 0 },
};
const notOn = (value: string) => [{ attribute: "node.name", operator: "!=", value }] as const;

test.each([
  ["a full member", [], ["copy c"]],
  ["a worker, if no full member could run the service", notOn("c"), ["copy b"]],
])("a copy goes to %s", (_where, constraints, kept) => {
  const cluster = new DataCluster({ ...copied(2), constraints });
  cluster.demote("a", "b");
  cluster.wait(10_000);
  expect(cluster.kept).toEqual(expect.arrayContaining(kept));
  expect(cluster.kept.includes("copy b")).toBe(constraints.length > 0);
});

test("a full member takes the place of a holder that was demoted", () => {
  const cluster = new DataCluster(copied(1));
  cluster.wait(10_000);
  expect(cluster.kept).toEqual(["copy b"]);
  cluster.demote("b");
  cluster.wait(10_000);
  expect(cluster.kept).toEqual(["copy c"]);
});

test.each([
  [false, "done"],
  [true, "failed"],
])("a drain moves data to a worker only with its service (removed: %s)", (isRemoved, phase) => {
  const cluster = new DataCluster(db());
  cluster.demote("b", "c");
  if (isRemoved) cluster.put("j", serviceSpec("other"));
  cluster.ask({ kind: "move", ...DB, node: null, paths: [] });
  cluster.run();
  expect(cluster.last.phase).toBe(phase);
});

test.each([
  ["works", "done"],
  ["is full", "failed"],
])("a full member that %s backs up a worker's data, and keeps nothing", (how, phase) => {
  const cluster = new DataCluster(db());
  const kinds = (name: string) => ordersOf(cluster.state, idOf(name)).map(({ kind }) => kind);
  cluster.demote("a", "b");
  cluster.apply({ kind: "backup-target-put", target: TARGET });
  cluster.ask({ kind: "backup", ...DB, target: "t" });
  cluster.run("send");
  expect(["a", "b", "c"].map(kinds)).toEqual([["serve"], [], ["fetch"]]);
  cluster.silent.add("c");
  const { generation } = cluster.last;
  const result = how === "works" ? {} : { failure: cluster.failure };
  cluster.apply({ kind: "data-result", node: idOf("c"), order: orderId(cluster.last), result });
  cluster.run();
  const uploads = how === "works" ? [{ kind: "upload", generation }] : [{ kind: "drop" }];
  expect([kinds("a"), ordersOf(cluster.state, idOf("c"))]).toMatchObject([[], uploads]);
  cluster.silent.clear();
  cluster.run();
  const [record] = cluster.state.volumes.values();
  expect([cluster.last.phase, record?.backups?.length ?? 0]).toEqual([phase, +(how === "works")]);
  expect(cluster.kept).toEqual([]);
});

test("a backup of a worker's data fails visibly if no full member can take it", () => {
  const cluster = new DataCluster(db());
  cluster.demote("a", "b");
  cluster.liveness("c", "down");
  cluster.apply({ kind: "backup-target-put", target: TARGET });
  cluster.ask({ kind: "backup", ...DB, target: "t" });
  cluster.run();
  expect(cluster.last.failure?.message).toContain("no full member can upload it");
});

test.each([
  [null, [], "c"],
  ["b", [], "onto a worker"],
  [null, notOn("c"), "j.db could not run on c"],
])("a worker's data is restored only onto a full member (%s, %j)", (name, constraints, outcome) => {
  const cluster = new DataCluster(db({ constraints }));
  cluster.demote("a", "b");
  cluster.apply({ kind: "backup-target-put", target: TARGET });
  const from = { target: "t", snapshot: "s", dateMs: 0 };
  cluster.ask({
    kind: "restore",
    ...DB,
    others: [],
    node: name === null ? null : idOf(name),
    ...from,
  });
  cluster.run();
  const { failure } = cluster.last;
  expect(failure?.message ?? cluster.places.join()).toContain(outcome);
  expect(failure === null).toBe(outcome === "c");
});

test.each([
  [IN_PLACE, "capture"],
  ["work", "capture"],
  ["op1-aside", "capture"],
  ["earlier", "send"],
])("a capture with the generation %s leaves a copy in the phase %s", (generation, phase) => {
  const cluster = new DataCluster(db());
  for (const name of "abc") cluster.silent.add(name);
  cluster.ask({ kind: "copy", ...DB });
  cluster.run();
  const order = orderId(cluster.last);
  cluster.apply({ kind: "data-result", node: idOf("a"), order, result: { generation } });
  cluster.run();
  expect(cluster.last.phase).toBe(phase);
});

test("the sizes that a node reports cannot make the snapshot unreadable", () => {
  const cluster = new DataCluster(serviceSpec("db"));
  cluster.report(cluster.task("j", "db", 1), "running", { anonymous: ["/a", "/b"] });
  const { name } = present([...cluster.state.volumes.values()][0], "it has anonymous volumes");
  for (const each of "abc") cluster.silent.add(each);
  cluster.ask({ kind: "copy", volume: name, slot: 1 });
  cluster.run();
  const parts = cluster.last.volumes.flatMap((each) => each.parts);
  const bytes = Object.fromEntries(parts.map(({ id }) => [id, Number.MAX_SAFE_INTEGER]));
  cluster.apply({
    kind: "data-result",
    node: idOf("a"),
    order: orderId(cluster.last),
    result: { bytes },
  });
  cluster.run();
  expect([parts.length, cluster.last.phase]).toEqual([2, "send"]);
  const decoder = new SnapshotDecoder();
  for (const chunk of snapshotChunks(cluster.state.freeze())) decoder.add(chunk);
  expect(decoder.finish().hash()).toBe(cluster.state.hash());
});

test.for(["is down", "has not ended its install"])(
  "whole data is a last resort beside newer partial data while the owner %s",
  (trouble) => {
    const cluster = new DataCluster(db());
    cluster.move("b");
    cluster.run();
    cluster.move("c");
    cluster.run("install");
    cluster.now += 10_000;
    cluster.liveness("c", "down");
    cluster.recover("a", IN_PLACE, true);
    if (trouble !== "is down") cluster.resultOf = ({ kind }) => (kind === "install" ? null : {});
    cluster.run();
    if (trouble === "is down") cluster.liveness("a", "down");
    // Data on a node that is down would be no substitute anyway.
    cluster.liveness("c", "ready");
    const rows = keptOf(cluster.state, { name: DB.volume, slot: 1 });
    expect(rows.slice(0, 2)).toMatchObject([{ nodeName: "c", isPartial: true }, { nodeName: "b" }]);
    const spared = rows.filter((row) => isLastResort(cluster.state, row));
    expect(spared.map(({ nodeName }) => nodeName)).toContain("b");
  },
);

test.for([
  { down: "", spared: "" },
  { down: "b", spared: "" },
  { down: "c", spared: "b" },
  { down: "ac", spared: "b" },
  { down: "bc", spared: "ba" },
])("after two moves, with $down down, the last resort is on $spared", ({ down, spared }) => {
  const cluster = new DataCluster(db());
  for (const name of "bc") {
    cluster.move(name);
    cluster.run();
  }
  for (const name of down) cluster.liveness(name, "down");
  const rows = keptOf(cluster.state, { name: DB.volume, slot: 1 });
  const names = rows.flatMap((row) => (isLastResort(cluster.state, row) ? row.nodeName : []));
  expect(names.join("")).toBe(spared);
});

test("data that its node does not delete stays listed, until a prune forgets it", () => {
  const cluster = new DataCluster(db());
  const kept = [{ ...DB, node: idOf("a"), generation: IN_PLACE }];
  cluster.move("b");
  cluster.run();
  cluster.full.add("a");
  cluster.apply({ kind: "data-prune", kept });
  cluster.run();
  expect(cluster.kept).toEqual(["left a"]);
  cluster.apply({ kind: "data-prune", kept });
  expect(cluster.state.keptData.size).toBe(0);
});

test.each([
  ["an automatic recovery", { recover: { afterMs: 60_000, maxAgeMs: 3_600_000 } }, ["j.db"]],
  ["a recovery by hand", {}, []],
])("the order of a copy for %s names these services: %j", (_, setting, expected) => {
  const protection = [{ target: "/db", copies: 1, ...setting }];
  const cluster = new DataCluster(db({ protection, partition: "at-most-one" }));
  cluster.ask({ kind: "copy", ...DB });
  cluster.run("send");
  const orders = ordersOf(cluster.state, present(cluster.last.targets[0], "it has a target"));
  expect(orders).toMatchObject([{ kind: "fetch", services: expected.map((slot) => ({ slot })) }]);
});
