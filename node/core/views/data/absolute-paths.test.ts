import { expect, test } from "vitest";
import { Clock } from "../../../../conditions/condition.ts";
import { volumeDrafts } from "../../../../conditions/data.ts";
import { present } from "../../../../lib/assert.ts";
import { fault } from "../../../../lib/errors.ts";
import { earlyFault } from "../../../../state/clones/proofs.ts";
import type { Survey } from "../../../../state/data/path-survey.ts";
import { type Setting, wantsBackup } from "../../../../state/data/protection.ts";
import { ordersOf } from "../../../../state/data/orders.ts";
import { idOf, serviceSpec, TestCluster } from "../../../../test/fixtures/cluster.ts";
import { DB, db, MOUNT, named } from "../../../../test/fixtures/data-cluster.ts";
import { DiskCluster, watchOn } from "../../../../test/fixtures/disk-cluster.ts";
import { listBackupTargets } from "./backup-targets.ts";
import { volumeFacts } from "./facts.ts";
import { operationViews } from "./operations.ts";

const ID = "j:/srv/db.1";
const KEEP = { last: 1, daily: 0, weekly: 0, monthly: 0 };
const DAY_MS = 86_400_000;

function app(image: string, protection: readonly Setting[] = [], source = "/srv/db") {
  const volumes = [named("db"), { kind: "bind", source, target: "/p", ...MOUNT } as const];
  return db({ image, volumes, ...(protection.length > 0 && { protection }) });
}

function surveyed(survey: Survey, protection: readonly Setting[] = []): DiskCluster {
  const cluster = new DiskCluster(app("v1", protection));
  cluster.see({}, { survey }, ID);
  return cluster;
}

function addTarget(cluster: DiskCluster, everyMs: number | null = null): DiskCluster {
  const target = { name: "far", repository: "/far", everyMs, keep: KEEP };
  cluster.apply({ kind: "backup-target-put", target });
  return cluster;
}

/** Backs up as a user does, and returns all that says whether the backup is complete. */
function backUp(cluster: DiskCluster, job?: "j") {
  const outcome = cluster.apply(
    job
      ? { kind: "job-backup", job, target: null }
      : { kind: "backup-round", target: "far", isScheduled: false },
  );
  const { state, now } = cluster.run(2);
  const index = outcome.kind === "done" ? outcome.version : null;
  const operations = [...state.dataOperations.values()].filter((each) => each.index === index);
  const volumes = listBackupTargets(state)[0]?.volumes ?? [];
  const own = present(state.jobs.get("j"), "it runs");
  const clock = new Clock(now);
  return {
    isDone: operations.length > 0 && operations.every(({ phase }) => phase === "done"),
    saved: `${volumes.filter(({ savedAt }) => savedAt).length}/${volumes.length}`,
    mayVerify: earlyFault(state, own, present(state.backupTargets.get("far"), "it is")) === null,
    codes: volumeDrafts(volumeFacts(state, own, now, clock), clock).map(({ code }) => code),
  };
}

const complete = (saved: string) => ({ isDone: true, saved, mayVerify: true, codes: [] });
const LACKING = { isDone: false, saved: "1/2", mayVerify: false, codes: ["path-unsaved"] };
const LARGE = { kind: "large" } as const;

test.each([
  ["without a setting", { kind: "data" }, [], complete("2/2")],
  ["that is large", LARGE, [], LACKING],
  ["that cannot be captured", { kind: "refused", reason: "it is odd" }, [], LACKING],
  ["that is a socket", { kind: "none" }, [], complete("1/1")],
  ["that is large and chosen", LARGE, [{ target: "/p", backup: true }], complete("2/2")],
  ["that is large and excluded", LARGE, [{ target: "/p", backup: false }], complete("1/1")],
  ["that only its job has chosen", LARGE, [{ target: null, backup: true }], LACKING],
  [
    "that its job excludes",
    LARGE,
    [
      { target: null, backup: false },
      { target: "/db", backup: true },
    ],
    complete("1/1"),
  ],
] as const)("a backup with a path %s", (_what, survey, protection, expected) => {
  for (const job of [undefined, "j"] as const)
    expect(backUp(addTarget(surveyed(survey, protection)), job)).toEqual(expected);
});

test.each([
  ["/srv/agent", [], LACKING],
  ["/srv/agent", [{ target: "/p", backup: false }], complete("1/1")],
  ["/srv/agent", [{ target: null, backup: false }], complete("1/1")],
  ["/var/log", [], complete("1/1")],
] as const)("a backup and an undo with a global service's %s and %j", (source, keys, expected) => {
  const agent = serviceSpec("agent", {
    type: "system",
    volumes: [{ kind: "bind", source, target: "/p", ...MOUNT }],
    ...(keys.length > 0 && { protection: keys }),
  });
  const cluster = addTarget(new DiskCluster(db({ image: "v1" }), agent));
  for (const job of [undefined, "j"] as const) expect(backUp(cluster, job)).toEqual(expected);
  const viewOf = operationViews(cluster.state, { manager: null, timeMs: cluster.now });
  const views = JSON.stringify(Array.from(cluster.state.dataOperations.values(), viewOf));
  expect(views.includes("far lacks /srv/agent of j")).toBe(!expected.isDone);
  expect(cluster.restore(cluster.snapshot()).kind).toBe(expected.isDone ? "done" : "refused");
});

test("a backup is not complete before the survey, which is no problem yet", () => {
  const cluster = addTarget(new DiskCluster(app("v1")));
  expect(watchOn(cluster, ID).survey).toBeNull();
  expect(backUp(cluster)).toEqual({ ...LACKING, codes: [] });
  cluster.see({ folder: "network" }, {}, ID);
  expect(backUp(cluster)).toEqual(LACKING);
});

test.each(["/", "/etc", "/var/log/nginx", "/tmp/x", "/var/lib/docker/volumes"])(
  "%s is the system's",
  (path) => {
    expect(backUp(addTarget(new DiskCluster(app("v1", [], path))))).toEqual(complete("1/1"));
  },
);

test("a path that has grown keeps its backups, and needs a choice", () => {
  const cluster = addTarget(surveyed({ kind: "data" }));
  backUp(cluster);
  cluster.see({ mark: 100 }, { survey: LARGE }, ID);
  expect(backUp(cluster)).toEqual({ ...complete("2/2"), codes: ["path-unsaved"] });
});

test("a path whose capture fails does not cost the other data its backups", () => {
  const cluster = addTarget(surveyed({ kind: "data" }), DAY_MS);
  const result = { failure: fault("too-large", "No room", "") };
  cluster.answers.set("capture", null);
  const capture = () => ordersOf(cluster.run(1).state, idOf("a")).find((it) => "maxPauseMs" in it);
  cluster.apply({ kind: "data-result", node: idOf("a"), order: `${capture()?.id}`, result });
  cluster.run(1);
  expect(capture()?.parts.map(({ id }) => id)).toEqual(["j_db.1"]);
  cluster.answers.clear();
  const { volumes } = cluster.run(5).state;
  expect([volumes.get("j_db.1")?.backups?.length, volumes.get(ID)?.backups?.length]).toEqual([
    1, 1,
  ]);
});

test("an undo returns the path, and a copy or a move does not take it", () => {
  const cluster = surveyed({ kind: "data" }).deploy(app("v2"));
  cluster.restore(present(cluster.snapshots[0], "it has one").id);
  expect([cluster.run().data(), cluster.data(ID)]).toEqual(["v1", "v1"]);
  const ask = { kind: "data-request", isScheduled: false } as const;
  const move = { kind: "move", ...DB, node: idOf("b"), paths: [] } as const;
  expect(cluster.apply({ ...ask, request: move })).toMatchObject({ kind: "refused" });
  cluster.apply({ ...ask, request: { kind: "copy", ...DB } });
  expect(cluster.open.flatMap(({ volumes }) => volumes.map(({ name }) => name))).toEqual(["j_db"]);
});

test.each([
  ["a large path", LARGE, {}],
  ["a mount point", { kind: "data" }, { isMountPoint: true }],
] as const)("an undo that lacks %s changes nothing unless it is partial", (_, survey, sight) => {
  const cluster = new DiskCluster(app("v1"));
  cluster.see(sight, { survey }, ID);
  const { id } = present(cluster.deploy(app("v2")).snapshots[0], "the rest has one");
  expect(cluster.restore(id)).toMatchObject({ fault: { details: { lacking: ["j:/srv/db"] } } });
  const restore = { kind: "snapshot-restore", job: "j", id, shared: [], ifVersion: null } as const;
  cluster.apply({ ...restore, isPartial: true });
  expect([cluster.run().data(), cluster.data(ID)]).toEqual(["v1", "v1 v2"]);
});

test("an undo is complete without a path that the file excludes", () => {
  const protection = [{ target: "/p", snapshot: false }];
  const cluster = surveyed(LARGE, protection).deploy(app("v2", protection));
  expect(cluster.restore(present(cluster.snapshots[0], "it has one").id).kind).toBe("done");
});

test("a node gets another watch when a mount loses its setting", () => {
  const cluster = new DiskCluster(app("v1", [{ target: "/p", backup: false }]));
  const before = watchOn(cluster, ID);
  const after = watchOn(cluster.deploy(app("v1")), ID);
  expect([before.survey, after.survey, before.id === after.id]).toEqual([undefined, null, false]);
});

test("a path is surveyed only after finalizing, which restarts no task", () => {
  const cluster = new TestCluster(4);
  cluster.admitWith("a", { featureLevel: 5 });
  cluster.put("j", app("v1"));
  cluster.settle();
  const record = () => present(cluster.state.volumes.get(ID), "it is known");
  const [before, tasks] = [record(), cluster.live("j").map(({ id }) => id)];
  expect(watchOn(cluster, ID).survey).toBeUndefined();
  cluster.apply({ kind: "feature-level", level: 5 });
  cluster.settle();
  // Only a record that has changed gets its watch sent again.
  expect(record()).not.toEqual(before);
  expect([watchOn(cluster, ID).survey, wantsBackup(cluster.state, record(), "far")]).toEqual([
    null,
    false,
  ]);
  expect(cluster.live("j").map(({ id }) => id)).toEqual(tasks);
});

test("a backup that also fails without the path is not repeated at once", () => {
  const cluster = addTarget(surveyed({ kind: "data" }), DAY_MS);
  cluster.answers.set("capture", fault("too-large", "No room", ""));
  const { lastIndex } = cluster.run(2).state;
  const later = [...cluster.run(60).state.dataOperations.values()];
  expect(later.filter(({ index }) => index > lastIndex)).toEqual([]);
});
