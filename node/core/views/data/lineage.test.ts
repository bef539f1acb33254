import { expect, test } from "vitest";
import { present } from "../../../../lib/assert.ts";
import { db, MOUNT, named } from "../../../../test/fixtures/data-cluster.ts";
import { idOf, jobPut } from "../../../../test/fixtures/cluster.ts";
import { database, DataScene, FULL } from "../../../../test/fixtures/data-scenes.ts";
import { DiskCluster, watchOn } from "../../../../test/fixtures/disk-cluster.ts";
import { deploymentSnapshot } from "./snapshots.ts";
import { dataWarnings } from "./warnings.ts";
import { withOwnData } from "../../../../test/fixtures/own-data.ts";

const VOLUME = { volume: "j_files", slot: 1 };
const find = (scene: DataScene, code: string) =>
  scene.conditions().find((each) => each.code === code);
const remedyOf = (scene: DataScene, code: string) => find(scene, code)?.remedy?.arguments.join(" ");

const PROTECTIONS = {
  "a copy": (scene: DataScene) => scene.startOnB(database({ copies: 1 })),
  "a backup": (scene: DataScene) => {
    const keep = { last: 1, daily: 0, weekly: 0, monthly: 0 };
    const target = { name: "far", repository: "/far", everyMs: 1e7, keep };
    scene.startOnB(database()).write({ kind: "backup-target-put", target });
  },
  "a snapshot": (scene: DataScene) =>
    scene.startOnB(database()).write({ kind: "snapshot-create", job: "j" }),
  nothing: (scene: DataScene) => scene.startOnB(database()).see({}),
};
const EMPTY = { folder: "new", isEmpty: true };

test.each([
  ["a copy", { mark: 0 }, "data-older", "volume recover j_files"],
  ["a backup", { mark: 0 }, "data-older", "volume restore j_files"],
  ["a snapshot", { mark: 0 }, "data-older", undefined],
  ["a snapshot", EMPTY, "data-replaced", "snapshot restore j"],
  ["a copy", EMPTY, "data-replaced", "volume recover j_files"],
  ["nothing", EMPTY, "data-replaced", undefined],
  ["a copy", { folder: "new", mount: "/" }, "data-replaced", undefined],
  ["a copy", { folder: "new" }, "data-replaced", "volume recover j_files"],
  ["a snapshot", { folder: "new" }, "data-replaced", "snapshot restore j"],
  ["a backup", { folder: "new" }, "data-replaced", "volume restore j_files"],
] as const)(
  "data with %s that is seen as %j is %s until it is accepted",
  (protection, sight, code, remedy) => {
    const scene = new DataScene();
    PROTECTIONS[protection](scene);
    scene.world.pass(10_000);
    expect(scene.problems).toEqual([]);
    scene.see(sight);
    expect(scene.problems).toContain(code);
    expect(remedyOf(scene, code)?.replace(/ (--.*|\d+)$/, "")).toBe(remedy);
    scene.write({ kind: "data-accept", ...VOLUME });
    scene.world.pass(20_000);
    expect([scene.problems, scene.places]).toEqual([[], "b"]);
  },
);

test("an automatic recovery warns of lost writes, and says where they are", () => {
  const recover = { afterMs: 70_000, maxAgeMs: 3_600_000 };
  const scene = new DataScene().startOnB(
    database({ copies: 1, recover }, { partition: "at-most-one" }),
  );
  scene.lose("b");
  scene.world.pass(70_000);
  expect(find(scene, "writes-lost")?.cause).toMatch(/only on b.*if that node returns/);
  scene.revive("b");
  expect(find(scene, "writes-lost")?.cause).toContain("orch volume recover j_files --from b");
  scene.write({ kind: "data-accept", ...VOLUME });
  expect(scene.problems).not.toContain("writes-lost");
});

function recoveredTogether(): DataScene {
  const setting = { copies: 1, recover: { afterMs: 70_000, maxAgeMs: 3_600_000 } };
  const web = database(setting, {
    name: "web",
    partition: "at-most-one",
    volumes: [named("more"), named("up")],
  });
  const scene = new DataScene().startOnB(database(setting, { partition: "at-most-one" }), web);
  scene.world.pass(10_000);
  scene.lose("b");
  scene.world.pass(80_000);
  return scene;
}

test("one warning names all volumes that lack writes, and its remedy ends it", () => {
  const scene = recoveredTogether();
  expect(find(scene, "writes-lost")?.summary).toMatch(/^j_files, j_more,? and j_up were recovered/);
  expect(remedyOf(scene, "writes-lost")).toBe("volume accept j_files");
  scene.write({ kind: "data-accept", ...VOLUME });
  expect(scene.problems).not.toContain("writes-lost");
});

test("the way back to lost writes has a command for each dataset", () => {
  const scene = recoveredTogether();
  scene.revive("b");
  const names = find(scene, "writes-lost")?.cause.match(/(?<=volume recover )\S+(?= --from b)/g);
  expect(names).toEqual(["j_files", "j_more"]);
});

test("a rollback that is under way does not offer to accept what runs", () => {
  const scene = new DataScene().startOnB(database());
  scene.write({
    ...jobPut("j", database(undefined, { command: ["exit", "1"] })),
    caller: idOf("b"),
  });
  scene.world.until("it goes back", () => find(scene, "update-rolled-back") !== undefined);
  expect(find(scene, "update-rolled-back")).toMatchObject({
    summary: expect.stringContaining("is being"),
    remedy: null,
  });
  scene.world.pass(60_000);
  expect(remedyOf(scene, "update-rolled-back")).toBe("rollback j --to 3");
});

const NEVER_POSSIBLE = { ...FULL, code: "invalid" } as const;

test("an update that has converted data fails, and names the ways forward and back", () => {
  const scene = new DataScene().startOnB(database());
  scene.reports.set("compare", { result: { rewritten: "ibdata1" } });
  scene.write({ ...jobPut("j", database(undefined, BAD_V2)), caller: idOf("b") });
  scene.world.pass(60_000);
  expect(find(scene, "update-paused")?.cause).toMatch(/ibdata1 in j_files.*run the job again/);
  expect(remedyOf(scene, "update-paused")).toBe("rollback j --with-data");
  const { end } = scene.a.node.replica.state.deploymentOf("j") ?? {};
  expect(end?.failure?.code).toBe("update-paused");
});

test("an update that has converted nothing never counts as paused", () => {
  const scene = new DataScene().startOnB(database());
  scene.write({ ...jobPut("j", database(undefined, BAD_V2)), caller: idOf("b") });
  scene.world.until("it goes back", () => {
    expect(find(scene, "update-paused")).toBeUndefined();
    return find(scene, "update-rolled-back") !== undefined;
  });
  scene.world.pass(5_000);
  const { end } = scene.a.node.replica.state.deploymentOf("j") ?? {};
  expect(end?.failure?.code).toBe("update-rolled-back");
});

test.each([true, false])(
  "a failed rollback advises --with-data if it has a snapshot: %s",
  (has) => {
    const scene = new DataScene().startOnB(database());
    if (!has) scene.reports.set("capture", { result: { failure: NEVER_POSSIBLE } });
    scene.commands.set("db", "exit 1");
    scene.write({ ...jobPut("j", database(undefined, { image: "v2" })), caller: idOf("b") });
    scene.world.pass(60_000);
    expect(remedyOf(scene, "update-paused")).toBe(has ? "rollback j --with-data" : undefined);
    expect(find(scene, "update-paused")?.cause.includes("has no snapshot")).toBe(!has);
  },
);

const BAD = { command: ["exit", "1"] };
const GOOD_V2 = { image: "v2" };
const BAD_V2 = { ...BAD, ...GOOD_V2 };

test.each<[string, object[], boolean]>([
  ["a new image", [BAD_V2], true],
  ["its retry", [BAD_V2, BAD_V2], true],
  ["a new image after an undone one", [GOOD_V2, {}, { ...BAD, image: "v3" }], true],
  ["a command", [BAD], false],
  ["a command after an undone image", [GOOD_V2, {}, BAD], false],
  ["a command after a failed image", [BAD_V2, BAD], false],
])("only a snapshot of the failed update is advised: %s", (_, updates, isAdvised) => {
  const scene = new DataScene().startOnB(database());
  for (const update of updates) {
    const isBack = Object.keys(update).length === 0;
    if (isBack) scene.write({ kind: "job-rollback", job: "j", to: null, ifVersion: null });
    else scene.write({ ...jobPut("j", database(undefined, update)), caller: idOf("b") });
    scene.world.pass(60_000);
  }
  expect(find(scene, "update-rolled-back")?.cause.includes("--with-data")).toBe(isAdvised);
});

test("nor is an old snapshot advised if an undone release comes again and gets none", () => {
  const scene = new DataScene().startOnB(database());
  const release = { ...jobPut("j", database(undefined, GOOD_V2)), caller: idOf("b") };
  for (const command of [
    release,
    { kind: "job-rollback", job: "j", to: null, ifVersion: null } as const,
  ]) {
    scene.write(command);
    scene.world.pass(60_000);
  }
  scene.reports.set("capture", { result: { failure: NEVER_POSSIBLE } });
  scene.commands.set("db", "exit 1");
  scene.write(release);
  scene.world.pass(60_000);
  expect(find(scene, "update-paused")?.cause).toContain("has no snapshot");
  expect(remedyOf(scene, "update-paused")).toBeUndefined();
});

test("a node has the present watches of its own data", () => {
  const scene = new DataScene().startOnB(database());
  const expectWatches = (owner: string): void => {
    for (const name of "abc")
      expect([...scene.machine(name).watches.values()]).toEqual(
        name === owner ? [watchOn(scene.a.node.replica, "j_files.1")] : [],
      );
  };
  expectWatches("b");
  scene.see({});
  expectWatches("b");
  scene.lose("b");
  scene.revive("b");
  expectWatches("b");
  scene.move("c");
  expectWatches("c");
  scene.write({ kind: "job-remove", job: "j", force: true });
  scene.world.until("it is gone", () => scene.a.node.replica.state.jobs.size === 0);
  scene.world.pass(1_000);
  expectWatches("");
});

test("a job says which data its snapshot leaves out, and warns of a mount point", () => {
  const disk = { kind: "bind", source: "/mnt/up", target: "/up", ...MOUNT } as const;
  const keys = { volumes: [...db().volumes, disk], protection: [{ target: "/up", backup: true }] };
  const cluster = new DiskCluster(db({ image: "v1", ...keys }));
  cluster.see({ isMountPoint: true }, {}, "j:/mnt/up.1");
  const { state } = cluster.deploy(db({ image: "v2", ...keys }));
  const job = present(state.jobs.get("j"), "the job exists");
  expect(deploymentSnapshot(state, job).snapshot).toMatchObject({ omitted: ["j:/mnt/up"] });
  expect(dataWarnings(state, job.spec).dataWarnings?.[0]?.code).toBe("mount-point");
});

test("an update says that the manual snapshot that it shared has failed", () => {
  const cluster = new DiskCluster(db({ image: "v1" }));
  cluster.answers.set("prepare", FULL);
  cluster.apply({ kind: "snapshot-create", job: "j" });
  const { state } = cluster.deploy(db({ image: "v2" }));
  const job = present(state.jobs.get("j"), "the job exists");
  expect(deploymentSnapshot(state, job).snapshot?.failure).toEqual(FULL);
});

test.each([
  [1, "required", false],
  [2, true, false],
  [2, "required", true],
] as const)("%i replicas with `snapshot: %s` get a warning: %s", (replicas, snapshot, warns) => {
  const { state } = new DiskCluster(
    withOwnData(db({ replicas, protection: [{ target: null, snapshot }] })),
  );
  const { spec } = present(state.jobs.get("j"), "the job exists");
  const { dataWarnings: all = [] } = dataWarnings(state, spec);
  expect(all.some(({ code }) => code === "no-snapshot")).toBe(warns);
});

test("a disk that fills fast loses its idle capture, and keeps its snapshots", () => {
  const cluster = new DiskCluster(db({ protection: [{ target: null, copies: 1 }] }));
  cluster.snapshot();
  const copy = { kind: "copy", volume: "j_db", slot: 1 } as const;
  const afterReport = () => {
    cluster.see({ mark: 1_000 }, { isFilling: true });
    return cluster.state.volumes.get("j_db.1")?.hasCapture;
  };
  cluster.apply({ kind: "data-request", request: copy, isScheduled: false });
  cluster.run();
  cluster.apply({ kind: "data-request", request: copy, isScheduled: false });
  expect(afterReport()).toBe(true);
  cluster.run();
  expect(afterReport()).toBeUndefined();
  const dropped = [...cluster.state.keptData.values()].filter((row) => row.dropped);
  expect(dropped).toMatchObject([{ kind: "work" }]);
});

test("data that had gone back in time is not called newer after a recovery", () => {
  const scene = new DataScene().startOnB(database({ copies: 1 }));
  scene.world.pass(10_000);
  scene.see({ mark: 0 });
  const copy = [...scene.a.node.replica.state.keptData.values()].find(
    ({ kind }) => kind === "copy",
  );
  const { node, generation } = present(copy, "it was copied");
  const request = { kind: "recover", ...VOLUME, node, generation, despiteOwner: true } as const;
  scene.write({ kind: "data-request", request, isScheduled: false });
  scene.world.pass(20_000);
  expect(find(scene, "data-returned")).toMatchObject({
    summary: "b has data of j_files that had gone back in time",
    cause: expect.stringContaining("only if a task ran on it"),
  });
});
