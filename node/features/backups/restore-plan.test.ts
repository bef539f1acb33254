import { expect, test } from "vitest";
import { FEATURE_LEVEL } from "../../../state/feature-level.ts";
import type { SnapshotChoice, VolumePlanView } from "../../../contract/data/backups.ts";
import { present } from "../../../lib/assert.ts";
import { dueRequests } from "../../../scheduler/data/due.ts";
import type { VolumeSpec } from "../../../state/spec.ts";
import { idOf, serviceSpec, TestCluster } from "../../../test/fixtures/cluster.ts";
import { normalRepository } from "./address.ts";
import { requireNoOwnData } from "./restore-checks.ts";
import { isLost, planVolume, recordNamed, savedRecords } from "./restore-plan.ts";
import { type Snapshot, volumeViews } from "./snapshots.ts";

const LINEAGE = { cluster: "c", ancestors: [] };
const KEEP = { last: 1, daily: 0, weekly: 0, monthly: 0 };
const TARGET = { name: "far", repository: "/r", everyMs: 60_000, keep: KEEP, lineage: LINEAGE };
const volumes = ["shop_db", "shop_log"].map((name) => ({ name, slot: 1 }));
const SNAPSHOT: Snapshot = {
  ...LINEAGE,
  id: "",
  receipt: "",
  dateMs: 1,
  jobs: null,
  volumes,
  parts: [],
  bytes: 0,
};

function founded(): TestCluster {
  const cluster = new TestCluster();
  cluster.apply({
    kind: "cluster-init",
    clusterId: "c",
    joinSecret: "s",
    featureLevel: FEATURE_LEVEL,
  });
  cluster.apply({ kind: "backup-target-put", target: TARGET, sealed: "A".repeat(80) });
  return cluster;
}

function shopOn(node: string, ...more: readonly VolumeSpec[]): TestCluster {
  const cluster = founded();
  cluster.admitWith(node, { engineId: node });
  const mounts = ["db", "log", "tmp"].map(
    (name) =>
      ({
        kind: "named",
        name,
        target: `/${name}`,
        readOnly: false,
        shared: false,
        driver: null,
      }) as const,
  );
  cluster.put("shop", serviceSpec("db", { volumes: [...mounts, ...more] }));
  cluster.settle();
  return cluster;
}

test("a volume is restored alone, unless its owner is gone", () => {
  const cluster = shopOn("a", {
    kind: "bind",
    source: "/srv/x",
    target: "/x",
    readOnly: false,
    shared: false,
  });
  const { state } = cluster;
  const source = {
    target: present(state.backupTargets.get("far"), "it was added"),
    all: [SNAPSHOT],
    nowMs: 0,
  };
  const plan = () => planVolume(state, recordNamed(state, "shop_db", 1), source, { slot: 1 });
  expect(plan()).toMatchObject({ volumes: [{ volume: "shop_db" }], lacking: [] });
  cluster.liveness("a", "down");
  expect(plan()).toMatchObject({
    volumes: [{}, { volume: "shop_log" }],
    lacking: [{ volume: "shop_tmp" }],
    untouched: [{ volume: "shop:/srv/x" }],
  });
});

test("the data of a member that is only down is not lost", () => {
  const cluster = shopOn("a");
  const record = recordNamed(cluster.state, "shop_db", 1);
  cluster.liveness("a", "down");
  expect(
    [record, { ...record, node: idOf("gone") }].map((each) => isLost(cluster.state, each)),
  ).toEqual([false, true]);
});

test("a job that was started empty does not pass for the restored one", () => {
  const { state } = shopOn("b");
  const records = savedRecords(state, shopOn("a").state, [SNAPSHOT]);
  expect(() => requireNoOwnData(state, records)).toThrow("its own data in shop_db");
});

test.each([
  [["shop_db"], "a"],
  [[], null],
])("a machine with the old engine id and the volumes %j inherits from %s", (names, engineId) => {
  const cluster = founded();
  cluster.admitWith("b", { engineId: "a", volumes: names });
  expect(savedRecords(cluster.state, shopOn("a").state, [])[0]).toMatchObject({ engineId });
});

test("a target gets no backup during a restore, and its secret goes with it", () => {
  const cluster = founded();
  const { state, now } = cluster;
  expect([...dueRequests(state, now)]).toHaveLength(1);
  cluster.apply({
    kind: "backup-target-put",
    target: { ...TARGET, restoring: { cluster: "old", atMs: 1 } },
  });
  expect([...dueRequests(state, now)]).toEqual([]);
  expect([...state.secrets.keys()]).toEqual(["backup:far"]);
  cluster.apply({ kind: "backup-target-remove", target: "far" });
  expect(state.secrets.size).toBe(0);
});

test.each([
  "backups",
  "sftp:host:/x",
  "s3:host",
  "s3://bucket/folder",
  "s3:https://id:key@host/bucket",
])("%s is no repository", (text) => {
  expect(() => normalRepository(text)).toThrow("The repository");
});

function lifeOf(sinceMs: number, id: string, cluster = "c"): Snapshot {
  return { ...SNAPSHOT, id, cluster, volumes: [{ name: "shop_db", slot: 1, sinceMs }] };
}

test("the user chooses if the volume has recently begun anew in this cluster", () => {
  const { state } = shopOn("a");
  const lineage = { cluster: "c", ancestors: [{ cluster: "old", untilMs: 9 }] };
  const target = { ...present(state.backupTargets.get("far"), "it was added"), lineage };
  const all = [lifeOf(5, "empty"), lifeOf(2, "full"), lifeOf(2, "older"), lifeOf(1, "x", "old")];
  const earlier = (nowMs: number, atMs?: number) =>
    planVolume(
      state,
      recordNamed(state, "shop_db", 1),
      { target, all, nowMs },
      { slot: 1, atMs },
    ).earlier.map(({ id }) => id);
  expect([earlier(9), earlier(9, 9), earlier(8 * 86_400_000)]).toEqual([["full"], [], []]);
});

test.each([
  ["notes.queue:anonymous", "notes.queue"],
  ["notes:/var/lib/orch-data/notes/uploads", "notes:./uploads"],
  ["notes:/srv/x", "notes:/srv/x"],
])("%s is shown as %s, also without a record", (name, shortName) => {
  expect(volumeViews(founded().state, [{ name, slot: 1 }])).toMatchObject([{ shortName }]);
});

function planFrom(all: readonly Snapshot[], choice: SnapshotChoice = {}): VolumePlanView {
  const { state } = shopOn("a");
  const rounds = { own: ["own"], foreign: [], accepted: ["accepted"] };
  const target = { ...present(state.backupTargets.get("far"), "it was added"), rounds };
  const record = recordNamed(state, "shop_db", 1);
  return planVolume(state, record, { target, all, nowMs: 0 }, { ...choice, slot: 1 });
}

test("the snapshot of another writer is named, and restored only by its id", () => {
  const all = ["accepted", "clone", "own"].map((id) =>
    Object.assign({}, SNAPSHOT, { id, round: id }),
  );
  for (const choice of [{}, { atMs: 9 }, { cluster: "c" }])
    expect(planFrom(all, choice).snapshot.id).toBe("own");
  expect(planFrom(all).foreign?.id).toBe("clone");
  expect(planFrom(all, { snapshot: "clo" }).snapshot.id).toBe("clone");
  expect(() => planFrom(all.slice(0, 2))).toThrow("no backup of this cluster's shop_db");
});

test("a snapshot from failing services comes with the last one before that", () => {
  const all = [false, false, true, true].map((hasWorked, at) =>
    Object.assign({}, SNAPSHOT, {
      id: String(at),
      dateMs: 9 - at,
      provenance: { parentMs: null, writer: idOf("a"), version: 4 - at, hasWorked },
    }),
  );
  expect(planFrom(all)).toMatchObject({
    snapshot: { id: "0", hasWorked: false },
    working: { id: "2", version: 2 },
  });
  expect(planFrom(all, { atMs: 7 }).working).toBeUndefined();
});

test("the services' data that is not restored is named, with a command if the backup has it", () => {
  const command = "volume restore shop_log --from far --snapshot 12345678".split(" ");
  expect(planFrom([{ ...SNAPSHOT, id: "123456789" }]).left).toMatchObject([
    { volume: "shop_log", command },
    { volume: "shop_tmp", command: null },
  ]);
});

test("a plan names a mount point, unless its node is gone", () => {
  const cluster = shopOn("a");
  const { state } = cluster;
  const target = present(state.backupTargets.get("far"), "it was added");
  const record = recordNamed(state, "shop_db", 1);
  const plan = () => planVolume(state, record, { target, all: [SNAPSHOT], nowMs: 0 }, { slot: 1 });
  expect(plan().irreplaceable).toBeUndefined();
  Object.assign(record, { lineage: { index: 0, parts: { "shop_db.1": { isMountPoint: true } } } });
  expect(plan().irreplaceable).toMatchObject([{ volume: "shop_db" }]);
  cluster.liveness("a", "down");
  expect(plan().irreplaceable).toBeUndefined();
});
