import { expect, test } from "vitest";
import { idOf, serviceSpec, TestCluster } from "../../../test/fixtures/cluster.ts";
import { db, named } from "../../../test/fixtures/data-cluster.ts";
import { MirrorCluster, withMirror } from "../../../test/fixtures/mirror-cluster.ts";
import { fault } from "../../../lib/errors.ts";
import { mirrorOrders } from "../../data/mirror-orders.ts";
import { keptIn, LOST_EPOCHS } from "../../data/mirror-sets.ts";
import { snapshotsOf } from "../../job-snapshots/snapshots.ts";
import { present } from "../../../lib/assert.ts";
import { checkSpec } from "../../tasks/check-task.ts";

const LATER_MS = 600_000;

/** The data begins in its usual place on `a`, and is then mirrored on `b`. */
function mirrored(): MirrorCluster {
  const cluster = new MirrorCluster(db());
  deploy(cluster, withMirror(db()));
  expect(cluster.disks).toEqual(["a", "b"]);
  return cluster;
}

function deploy(cluster: MirrorCluster, ...services: Parameters<typeof withMirror>[0][]): void {
  cluster.put("j", ...services);
  cluster.run();
  cluster.endDeployment();
  cluster.wait(LATER_MS);
}

function takeSnapshot(cluster: MirrorCluster): void {
  cluster.apply({ kind: "snapshot-create", job: "j" });
  cluster.run();
  expect(snapshotsOf(cluster.state, "j")).toHaveLength(1);
}

function forget(cluster: MirrorCluster): void {
  cluster.apply({ kind: "job-stop", job: "j", service: null });
  cluster.run();
  cluster.apply({ kind: "volume-forget", volume: "j_db", slot: null });
  cluster.run();
}

function pruneAll(cluster: MirrorCluster): void {
  const kept = [...cluster.state.keptData.values()].map(({ name, slot, node, generation }) => ({
    volume: name,
    slot,
    node,
    generation,
  }));
  cluster.apply({ kind: "data-prune", kept });
  cluster.run();
}

test("data enters a set only when that is mounted, and its old files stay", () => {
  const cluster = new MirrorCluster(db());
  cluster.put("j", withMirror(db()));
  cluster.run();
  cluster.endDeployment();
  cluster.silent.add("a");
  cluster.wait(LATER_MS);
  expect(cluster.last.phase).toBe("queued");
  cluster.silent.clear();
  cluster.run();
  expect([cluster.disks, cluster.places, cluster.kept]).toEqual([["a", "b"], ["a"], ["left a"]]);
});

test("a move into a set that cannot be mounted fails with the node's reason", () => {
  const cluster = new MirrorCluster(db());
  cluster.put("j", withMirror(db()));
  cluster.run();
  cluster.endDeployment();
  cluster.silent.add("a");
  cluster.wait(LATER_MS);
  const failure = fault("invalid", "The machine lacks XFS", "");
  cluster.tell("a", { mirror: "image-lost", failure });
  cluster.silent.clear();
  cluster.run();
  expect(cluster.last).toMatchObject({ phase: "failed", failure });
  expect([cluster.places, cluster.state.mirrorSets.size]).toEqual([["a"], 0]);

  cluster.put("j", withMirror(db()));
  cluster.endDeployment();
  cluster.wait(1_000);
  expect(cluster.disks).toEqual(["a", "b"]);
});

test("the volumes of services on two nodes enter one set", () => {
  const cluster = new MirrorCluster(db());
  const web = serviceSpec("web", { volumes: [named("uploads")] });
  deploy(cluster, db(), web);
  cluster.move("c");
  cluster.run();
  expect(new Set(cluster.places).size).toBe(2);
  deploy(cluster, withMirror(db()), withMirror(web));
  cluster.wait(LATER_MS);
  expect(cluster.state.volumes.get("j_uploads.1")?.mirrorSet).toBe(cluster.set.id);
  expect(cluster.places).toEqual([cluster.disks[0], cluster.disks[0]]);
});

test("data leaves its set on the owner, and the images stay until the old files are pruned", () => {
  const cluster = mirrored();
  const { id } = cluster.set;
  deploy(cluster, db());
  expect(cluster.state.volumes.get("j_db.1")).not.toHaveProperty("mirrorSet");
  expect([cluster.places, keptIn(cluster.state, id).length]).toEqual([["a"], 1]);
  pruneAll(cluster);
  expect(cluster.state.mirrorSets.size).toBe(0);
});

test("a snapshot follows the owner, and the files from before the mirror do not", () => {
  const cluster = mirrored();
  takeSnapshot(cluster);
  cluster.liveness("a", "down");
  cluster.run();
  expect([cluster.disks, cluster.places]).toEqual([["b", "c"], ["b"]]);
  expect(cluster.kept).toEqual(["aside b", "left a"]);
});

test("after a switch the old owner is the mirror, even if a third node has begun", () => {
  const cluster = mirrored();
  cluster.move("b");
  cluster.run("install");
  cluster.tell("b", { mirror: "mounted" });
  cluster.liveness("a", "down");
  cluster.silent.add("b");
  cluster.run();
  expect(cluster.set.mirror).toMatchObject({ node: idOf("c"), isCurrent: false });
  cluster.liveness("a", "ready");
  cluster.run();
  cluster.silent.clear();
  cluster.run();
  expect(cluster.disks).toEqual(["b", "a"]);
});

test("forgotten data keeps its set from being retired", () => {
  const cluster = mirrored();
  const { id, epoch } = cluster.set;
  forget(cluster);
  cluster.apply({ kind: "mirror-step", set: id, epoch, step: { kind: "retire" } });
  expect(cluster.state.mirrorSets.get(id)).toMatchObject({ isMounted: true, epoch });
  pruneAll(cluster);
  expect(cluster.state.mirrorSets.size).toBe(0);
});

test("a mirror that catches up is not promoted, and its old report does not count later", () => {
  const cluster = mirrored();
  cluster.tell("a", { mirror: "link-lost" });
  cluster.silent.add("a");
  cluster.run();
  const [{ id: set, epoch }, [order]] = [cluster.set, mirrorOrders(cluster.state, idOf("a"))];
  expect(cluster.set.mirror).toMatchObject({ isCurrent: false });
  cluster.apply({ kind: "mirror-step", set, epoch, step: { kind: "promote" } });
  cluster.tell("a", { mirror: "link-lost" });
  cluster.run();
  const result = { mirror: "current" } as const;
  cluster.apply({ kind: "data-result", node: idOf("a"), order: order?.id ?? "", result });
  expect(cluster.disks).toEqual(["a"]);
});

test("a mirror cannot report that it is current", () => {
  const cluster = mirrored();
  cluster.tell("a", { mirror: "link-lost" });
  cluster.silent.add("a");
  cluster.run();
  cluster.tell("b", { mirror: "current" });
  expect(cluster.set.mirror).toMatchObject({ node: idOf("b"), isCurrent: false });
});

test.each([
  ["a", ["b", "c"]],
  ["b", ["a", "c"]],
])("after the removal of %s, the set has two disks and does not list that node", (name, disks) => {
  const cluster = mirrored();
  cluster.remove(name);
  cluster.run();
  expect([cluster.disks, cluster.set.former]).toEqual([disks, []]);
});

test("the owner's machine brings the data back when both nodes were removed", () => {
  const cluster = mirrored();
  takeSnapshot(cluster);
  cluster.remove("b");
  cluster.remove("a");
  cluster.run();
  cluster.admitWith("d", { engineId: "engine-a" });
  cluster.run();
  expect([cluster.disks, cluster.places]).toEqual([["d", "c"], ["d"]]);
  expect(cluster.kept).toEqual(["aside d", "left d"]);
});

test("a snapshot outlasts the removal of an owner whose engine id is not unique", () => {
  const cluster = mirrored();
  takeSnapshot(cluster);
  cluster.admitWith("d", { engineId: "engine-a", addresses: ["/ip4/10.0.0.4/tcp/7400"] });
  cluster.apply({ kind: "node-remove", node: idOf("a"), force: true });
  cluster.run();
  expect(cluster.kept).toEqual(["aside b"]);
});

test("a machine that joins again gets a set that has only kept data", () => {
  const cluster = mirrored();
  const { id } = cluster.set;
  forget(cluster);
  cluster.tell("a", { mirror: "link-lost" });
  cluster.remove("a");
  cluster.admitWith("d", { engineId: "engine-a" });
  cluster.run();
  expect(cluster.state.mirrorSets.get(id)).toMatchObject({ owner: idOf("d"), isMounted: true });
});

test.each([
  ["a", "running"],
  ["b", "pending"],
])("a cluster that is recovered from %s keeps its owner, in a far later epoch", (name, state) => {
  const cluster = mirrored();
  const { epoch } = cluster.set;
  cluster.apply({ kind: "cluster-recover", clusterId: "new", joinSecret: "s", node: idOf(name) });
  cluster.run();
  // The log of b may lack the entry that has dropped it.
  expect([cluster.disks, cluster.live("j").map((task) => task.state)]).toEqual([["a"], [state]]);
  expect(cluster.set.epoch).toBeGreaterThan(epoch + LOST_EPOCHS);
});

const PATH = {
  kind: "bind",
  source: "/srv/db",
  target: "/db",
  readOnly: false,
  shared: false,
} as const;

/** `j` mirrors an absolute path, and `k` writes to it too. Both run on `a`. */
function withCommonPath(): MirrorCluster {
  const service = { ...db(), volumes: [...db().volumes, PATH] };
  const protection = [null, PATH.target].map((target) => ({ target, mirror: true }));
  const cluster = new MirrorCluster(service);
  deploy(cluster, { ...service, protection });
  cluster.put("k", {
    ...db(),
    volumes: [PATH],
    constraints: [{ attribute: "node.name", operator: "==", value: "a" }],
  });
  cluster.run();
  cluster.wait(LATER_MS);
  return cluster;
}

test("another job gets a mirrored path from its set, and its prune leaves the files", () => {
  const cluster = withCommonPath();
  const { id } = cluster.set;
  expect(cluster.live("k")[0]?.mirrored).toContainEqual({ target: PATH.target, set: id });
  cluster.apply({ kind: "job-remove", job: "k", force: true });
  cluster.run();
  cluster.apply({ kind: "volume-forget", volume: "k:/srv/db", slot: null });
  const kept = keptIn(cluster.state, id).map(({ name, ...row }) => ({ volume: name, ...row }));
  expect(kept.map(({ volume }) => volume)).toEqual(["k:/srv/db"]);
  cluster.apply({ kind: "data-prune", kept });
  expect(keptIn(cluster.state, id)).toEqual([]);
});

test("the check before an update does not look for a mirrored path on the machine", () => {
  const cluster = withCommonPath();
  const task = present(cluster.live("j")[0], "j has a task");
  const volumes = checkSpec(task, (key) => cluster.state.volumes.get(key)).volumes;
  expect(volumes).toEqual([]);
});

test("a worker never mirrors the data of a full member", () => {
  const cluster = mirrored();
  for (const name of ["b", "c"]) {
    cluster.apply({ kind: "node-role", node: idOf(name), role: "worker" });
    cluster.apply({ kind: "node-demoted", node: idOf(name) });
  }
  cluster.run();
  expect(cluster.set.mirror).toBeNull();
});

test("a restored cluster starts no task on a set that it does not know", () => {
  const [old, cluster] = [mirrored(), new TestCluster()];
  cluster.admit("a", "b", "c");
  const spec = { name: "j", services: [withMirror(db())] };
  const volumes = [...old.state.volumes.values()];
  cluster.apply({ kind: "job-restore", spec, stopped: [], version: 2, origin: null, volumes });
  cluster.settle();
  expect(cluster.live("j").map(({ state }) => state)).toEqual(["pending"]);
  expect(mirrorOrders(cluster.state, idOf("a"))).toEqual([]);
});

test("a job that is restored into its own cluster finds its set on the present owner", () => {
  const cluster = mirrored();
  const volumes = [...cluster.state.volumes.values()];
  cluster.liveness("a", "down");
  cluster.run();
  cluster.liveness("a", "ready");
  forget(cluster);
  cluster.apply({ kind: "job-remove", job: "j", force: true });
  cluster.run();
  const spec = { name: "j", services: [withMirror(db())] };
  cluster.apply({ kind: "job-restore", spec, stopped: [], version: 2, origin: null, volumes });
  cluster.run();
  expect([cluster.disks[0], cluster.places]).toEqual(["b", ["b"]]);
});
