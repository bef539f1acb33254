import { expect, test } from "vitest";
import { present } from "../../../../lib/assert.ts";
import { fault } from "../../../../lib/errors.ts";
import type { BackupTarget, DataResult } from "../../../../state/data/records.ts";
import { idOf, jobPut } from "../../../../test/fixtures/cluster.ts";
import { MOUNT } from "../../../../test/fixtures/data-cluster.ts";
import { database, DataScene, FULL } from "../../../../test/fixtures/data-scenes.ts";
import { pinnedTo } from "../../../../test/fixtures/node-names.ts";
import { listBackupTargets } from "./backup-targets.ts";

const KEEP = { last: 1, daily: 0, weekly: 0, monthly: 0 };
const TARGET = { name: "far", repository: "/far", everyMs: null, keep: KEEP };
const DAMAGE = fault("conflict", "Damaged", "", { damage: "A pack is missing" });
const SAVED = { isLocal: false, isSaved: true } as const;

function withTarget(): DataScene {
  const scene = new DataScene("b").startOnB(database());
  scene.write({ kind: "backup-target-put", target: TARGET });
  return scene;
}

function rowOf({ a }: DataScene): BackupTarget {
  return present(a.node.replica.state.backupTargets.get("far"), "it was added");
}

/** Returns the codes of the problems afterwards. */
function backUp(scene: DataScene, result: DataResult, isScheduled = false): readonly string[] {
  scene.reports.set("upload", { result });
  scene.write({ kind: "backup-round", target: "far", isScheduled });
  scene.world.pass(5_000);
  return scene.conditions().map(({ code }) => code);
}

function listing(...rounds: readonly string[]): DataResult {
  return { findings: { ...SAVED, rounds } };
}

test("a round is in the log before its upload, so one without a result raises no alarm", () => {
  const scene = withTarget();
  scene.reports.set("upload", {});
  scene.write({ kind: "backup-round", target: "far", isScheduled: true });
  scene.world.pass(5_000);
  const order = scene.machine("b").dataOrders.find((each) => each.kind === "upload");
  const round = present(order?.target.rounds?.own.at(-1), "the order names its round");
  scene.write({ kind: "data-cancel", operation: order?.operation ?? "" });
  expect(backUp(scene, listing())).toEqual([]);
  // Settings are changed from a row that may be outdated.
  const rounds = { own: [], foreign: [], accepted: [] };
  scene.write({ kind: "backup-target-put", target: { ...TARGET, rounds } });
  expect(backUp(scene, listing(round))).toEqual([]);
});

test("old rounds stay in the row only while they have snapshots", () => {
  const scene = withTarget();
  for (let count = 0; count < 35; count++) backUp(scene, { failure: FULL });
  const [first = "", second] = rowOf(scene).rounds?.own ?? [];
  backUp(scene, listing(first));
  expect(rowOf(scene).rounds?.own).toHaveLength(31);
  expect(rowOf(scene).rounds?.own).toContain(first);
  expect(rowOf(scene).rounds?.own).not.toContain(second);
});

test("another writer is a problem until it is accepted, and again if it goes on", () => {
  const scene = withTarget();
  expect(backUp(scene, listing("x"))).toEqual(["backup-foreign"]);
  expect(backUp(scene, { failure: FULL })).toEqual(["backup-foreign"]);
  scene.write({ kind: "backup-accept", target: "far" });
  expect(scene.problems).toEqual([]);
  expect(backUp(scene, listing("x"))).toEqual([]);
  expect(backUp(scene, listing("x", "y"))).toEqual(["backup-foreign"]);
  expect(backUp(scene, listing())).toEqual([]);
});

test("damage lasts until a check passes, and other failures are none", () => {
  const scene = withTarget();
  expect(backUp(scene, { failure: FULL })).toEqual([]);
  scene.reports.set("download", { result: { failure: DAMAGE } });
  const from = { target: "far", snapshot: "s", dateMs: 0, others: [], node: null };
  const request = { kind: "restore", volume: "j_files", slot: 1, ...from } as const;
  scene.write({ kind: "data-request", request, isScheduled: false });
  scene.world.pass(5_000);
  for (const result of [{ failure: FULL }, { findings: SAVED }])
    expect(backUp(scene, result)).toEqual(["backup-damaged"]);
  expect(backUp(scene, { findings: { ...SAVED, isSound: true } })).toEqual([]);
});

test.each([
  [false, "failed"],
  [true, "done"],
])("damage fails a round unless it is scheduled (%s)", (isScheduled, phase) => {
  const scene = withTarget();
  const codes = backUp(scene, { findings: SAVED, failure: DAMAGE }, isScheduled);
  const last = [...scene.a.node.replica.state.dataOperations.values()].at(-1);
  expect([codes, last?.phase]).toEqual([["backup-damaged"], phase]);
});

test("the node whose disk has the repository is known, whatever the other nodes see", () => {
  const scene = withTarget();
  const found = (isLocal: boolean) => {
    backUp(scene, { findings: { isLocal } });
    return rowOf(scene).onNode;
  };
  expect([found(true), found(false)]).toEqual([idOf("b"), undefined]);
  scene.write({ kind: "backup-target-put", target: { ...TARGET, onNode: idOf("b") } });
  scene.reports.set("upload", { result: { findings: SAVED } });
  const request = { kind: "state-backup", target: "far" } as const;
  scene.write({ kind: "data-request", request, isScheduled: false });
  scene.world.pass(5_000);
  expect(rowOf(scene).onNode).toBe(idOf("b"));
});

test("a folder is in the backup if another job on its node has it saved", () => {
  const scene = withTarget();
  const volumes = [{ kind: "bind", source: "/srv/media", target: "/m", ...MOUNT }] as const;
  const uncoveredWith = (job: string, backup: boolean) => {
    const protection = [{ target: "/m", backup }];
    scene.write(jobPut(job, database(undefined, { volumes, protection, ...pinnedTo("b") })));
    scene.world.pass(10_000);
    return listBackupTargets(scene.a.node.replica.state)[0]?.uncovered.map(({ name }) => name);
  };
  expect(uncoveredWith("reader", false)).toEqual(["reader:/srv/media"]);
  expect(uncoveredWith("saver", true)).toEqual([]);
});
