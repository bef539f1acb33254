import { expect, test } from "vitest";
import type { Condition } from "../../../../contract/conditions.ts";
import { idOf, jobPut } from "../../../../test/fixtures/cluster.ts";
import { database, DataScene, FULL, TROUBLED } from "../../../../test/fixtures/data-scenes.ts";
import { VOLUME } from "../../../../test/fixtures/maintenance.ts";
import { withOwnData } from "../../../../test/fixtures/own-data.ts";

const KEEP = { last: 1, daily: 0, weekly: 0, monthly: 0 };
const TARGET = { name: "far", repository: "/far", everyMs: 20_000, keep: KEEP };

function find(scene: DataScene, code: Condition["code"]): Condition | undefined {
  const [cached, fresh] = [scene.conditions(), scene.conditions(scene.a)].map((all) =>
    all
      .filter(({ subject }) => subject.kind !== "node")
      .map(({ summary, cause }) => summary + cause),
  );
  expect(cached).toEqual(fresh);
  return scene.conditions().find((each) => each.code === code);
}

test("after a death, the condition names the newest copy, whose age grows", () => {
  const scene = new DataScene().startOnB(database({ copies: 1 }));
  expect(scene.conditions()).toEqual([]);
  scene.lose("b");
  expect(find(scene, "data-unavailable")?.remedy?.arguments).toEqual([
    "volume",
    "recover",
    "j_files",
  ]);
  scene.world.pass(180_000);
  const cause = find(scene, "data-unavailable")?.cause;
  expect(cause).toMatch(/copy is on [ac] and is 3 minutes old.*`x-orch.recover` is not set/);
  expect(cause).not.toContain("forget");
  const why = scene.read({ kind: "why", task: "j.db.1", node: null });
  expect(JSON.stringify(why)).toContain("orch volume recover j_files");
});

test.each([
  [3_600_000, /Automatic recovery begins at \d\d:/, 1],
  [50_000, /no complete copy is within `max_age`/, 0],
])(
  "with a largest age of %i ms, it foretells the automatic recovery",
  (maxAgeMs, text, running) => {
    const recover = { afterMs: 60_000, maxAgeMs };
    const scene = new DataScene().startOnB(
      database({ copies: 1, recover }, { partition: "at-most-one" }),
    );
    scene.lose("b");
    expect(find(scene, "data-unavailable")?.cause).toMatch(text);
    scene.world.pass(70_000);
    expect(scene.places).toHaveLength(running);
    scene.revive("b");
    expect(find(scene, "writes-lost")?.severity).toBe(running ? "warning" : undefined);
  },
);

test("late backups name their failure, and a backup is the remedy if there is no copy", () => {
  const scene = new DataScene().startOnB(database());
  scene.write({ kind: "backup-target-put", target: TARGET });
  scene.world.pass(10_000);
  expect(scene.problems).toEqual([]);
  scene.reports.set("upload", { result: { failure: FULL } });
  scene.world.pass(30_000);
  expect(find(scene, "backup-late")?.cause).toContain(FULL.message);
  expect(scene.conditions().map(({ subject }) => subject.kind)).toEqual(["cluster", "job"]);
  scene.lose("b");
  expect(find(scene, "data-unavailable")?.remedy?.arguments).toEqual([
    "volume",
    "restore",
    "j_files",
  ]);
});

test.each([
  [{ result: { failure: FULL } }, FULL.message],
  [{}, "under way"],
])("a copy that reports %j becomes late, until one succeeds", (report, cause) => {
  const scene = new DataScene().startOnB(database({ copies: 1, everyMs: 20_000 }));
  scene.reports.set("fetch", report);
  scene.world.pass(110_000);
  expect(find(scene, "copy-late")?.cause).toContain(cause);
  scene.reports.clear();
  scene.world.pass(30_000);
  expect(scene.problems).toEqual([]);
});

test("an unfinished restore is the cause of late backups, and no backup is advised", () => {
  const scene = new DataScene().startOnB(database());
  const target = { ...TARGET, restoring: { cluster: "old", atMs: 1 } };
  scene.write({ kind: "backup-target-put", target });
  scene.world.pass(70_000);
  const late = { code: "backup-late", cause: expect.stringContaining("--from /far"), remedy: null };
  expect(scene.conditions()).toMatchObject([late, late]);
});

test("a long upload holds up no copy, but one that waits for a backup's capture says so", () => {
  const scene = new DataScene().startOnB(database({ copies: 1, everyMs: 20_000 }));
  scene.reports.set("upload", {});
  scene.write({ kind: "backup-target-put", target: { ...TARGET, everyMs: 86_400_000 } });
  scene.world.pass(110_000);
  expect(find(scene, "copy-late")).toBeUndefined();
  scene.reports.clear();
  scene.world.pass(5_000);
  scene.reports.set("capture", {});
  scene.write({ kind: "backup-target-put", target: { ...TARGET, everyMs: 60_000 } });
  scene.world.pass(110_000);
  expect(find(scene, "copy-late")).toMatchObject({
    cause: expect.stringContaining("waits for the backup to far"),
    remedy: null,
  });
  scene.reports.clear();
  scene.world.pass(30_000);
  expect(scene.problems).toEqual([]);
});

test("copies that no machine can take are missing, and have no remedy", () => {
  const scene = new DataScene().startOnB(database({ copies: 2 }));
  scene.world.pass(70_000);
  expect(scene.problems).toEqual([]);
  scene.lose("c");
  expect(find(scene, "copy-late")).toMatchObject({
    summary: "j_files has 1 of 2 copies",
    remedy: null,
  });
});

test("a slow move is no problem, and fails no deployment", () => {
  const scene = new DataScene().startOnB(database());
  scene.reports.set("install", {});
  scene.move("c");
  scene.write(jobPut("j", database()));
  scene.world.pass(90_000);
  expect(find(scene, "data-moving")?.severity).toBe("progress");
  expect([scene.problems, scene.deployment.outcome]).toEqual([[], "in-progress"]);
  scene.reports.clear();
  expect([scene.outcome(), scene.places, scene.conditions()]).toEqual(["succeeded", "c", []]);
});

test("an install that fails is critical, and the old data is the remedy if its node is gone", () => {
  const scene = new DataScene().startOnB(database());
  scene.reports.set("install", TROUBLED);
  scene.move("c");
  expect(find(scene, "data-stuck")).toMatchObject({ severity: "critical", subject: { name: "c" } });
  scene.lose("c");
  expect(find(scene, "data-unavailable")?.remedy?.arguments).toContain("recover");
  expect(find(scene, "data-moving")).toBeUndefined();
  scene.write({ kind: "node-remove", node: idOf("c"), force: false });
  scene.world.pass(5_000);
  expect(find(scene, "data-unavailable")?.cause).toMatch(/incomplete data.*is on b/);
});

test("a deletion that fails is a warning", () => {
  const scene = new DataScene().startOnB(database());
  scene.reports.set("drop", TROUBLED);
  scene.move("c");
  expect(find(scene, "data-stuck")).toMatchObject({ severity: "warning", subject: { name: "b" } });
});

test("copies that only the nodes of other replicas can take are a warning", () => {
  const scene = new DataScene().startOnB(database({ copies: 1 }));
  scene.deploy(withOwnData(database({ copies: 1 }, { replicas: 3 })));
  scene.world.pass(30_000);
  expect(find(scene, "copy-late")).toMatchObject({
    summary: expect.stringContaining("cannot be recovered"),
    remedy: null,
  });
});

test("a move that takes long does not hide late copies and backups", () => {
  const scene = new DataScene().startOnB(database({ copies: 1, everyMs: 20_000 }));
  scene.write({ kind: "backup-target-put", target: TARGET });
  scene.world.pass(10_000);
  scene.reports.set("fetch", {});
  scene.move("c");
  scene.world.pass(110_000);
  expect(find(scene, "data-moving")).toBeDefined();
  expect(find(scene, "backup-late")).toBeDefined();
  expect(find(scene, "copy-late")).toMatchObject({ remedy: null });
});

test.each([
  [{}, /start empty/],
  [{ engineName: "j_files", isExternal: true }, /the task starts on them/],
] as const)("the advice about outdated data says what a prune leaves (%#)", (kind, words) => {
  const scene = new DataScene();
  scene.startOnB(database(undefined, { volumes: [Object.assign({ ...VOLUME }, kind)] })).move("c");
  scene.write({ kind: "node-availability", node: idOf("a"), availability: "cordoned" });
  scene.lose("c");
  scene.write({ kind: "volume-forget", volume: "j_files", slot: 1 });
  scene.world.pass(5_000);
  expect(find(scene, "data-outdated")?.remedy?.purpose).toMatch(words);
});

test("a slot that was scaled away, and has the files of another, has no conditions", () => {
  const pin = { attribute: "node.name", operator: "==", value: "b" } as const;
  const service = (replicas: number) =>
    withOwnData(database({ copies: 1, everyMs: 10_000 }, { replicas, constraints: [pin] }));
  const scene = new DataScene().startOnB(service(2));
  scene.deploy(service(1));
  scene.reports.set("capture", { result: { failure: FULL } });
  scene.world.pass(400_000);
  expect(scene.a.node.replica.state.volumes.size).toBe(2);
  const said = JSON.stringify(scene.conditions());
  expect(said).toContain("j_files");
  expect(said).not.toContain("replica 2");
});

test("a failed backup is a problem although the last one is recent, until one succeeds", () => {
  const scene = new DataScene().startOnB(database());
  scene.write({ kind: "backup-target-put", target: { ...TARGET, everyMs: 86_400_000 } });
  scene.world.pass(10_000);
  const backUp = () => {
    scene.write({ kind: "backup-round", target: "far", isScheduled: false });
    scene.world.pass(10_000);
  };
  scene.reports.set("capture", { result: { failure: { ...FULL, hint: "Raise `max_pause`." } } });
  backUp();
  expect(find(scene, "backup-late")).toMatchObject({
    cause: expect.stringMatching(/Raise `max_pause`.*The newest one is/),
    remedy: { purpose: expect.stringContaining("cause"), arguments: ["backup", "run", "far"] },
  });
  scene.reports.clear();
  backUp();
  expect(scene.problems).toEqual([]);
});

test("such a slot is in no list, and in no operation's title", () => {
  const pin = { attribute: "node.name", operator: "==", value: "b" } as const;
  const service = (replicas: number) =>
    withOwnData(database({ copies: 1, everyMs: 10_000 }, { replicas, constraints: [pin] }));
  const scene = new DataScene().startOnB(service(2));
  const lists = (): string => {
    scene.world.pass(30_000);
    const kinds = ["volumes", "volume-data"] as const;
    return JSON.stringify(kinds.map((kind) => scene.read({ kind, volume: null })));
  };
  expect(lists()).toMatch(/"slot":2/);
  scene.deploy(service(1));
  expect(lists()).toMatch(/^(?!.*(?:"slot":2|replica 2)).*"slot":1/);
});
