import { expect, test } from "vitest";
import { present } from "../../../lib/assert.ts";
import { fault } from "../../../lib/errors.ts";
import { idOf, jobPut, serviceSpec } from "../../../test/fixtures/cluster.ts";
import { copied, DataCluster, DB, db, MOUNT } from "../../../test/fixtures/data-cluster.ts";
import { DiskCluster, SIGHT, watchOn } from "../../../test/fixtures/disk-cluster.ts";
import { NEVER } from "../../../test/fixtures/scenes.ts";
import { ON_NETWORK } from "../../data/lineage.ts";
import { ordersOf } from "../../data/orders.ts";
import { healthOf } from "../../data/provenance.ts";
import type { DataRequest, KeptData } from "../../data/records.ts";
import type { ServiceSpec } from "../../spec.ts";

const RECOVER = { afterMs: 70_000, maxAgeMs: 3_600_000 };
const release = (image: string, setting = {}): ServiceSpec =>
  db({ image, protection: [{ target: null, copies: 1, everyMs: 10_000, ...setting }] });
const lineageOf = ({ state }: DiskCluster | DataCluster) => state.volumes.get("j_db.1")?.lineage;
const rowsOf = ({ state }: DiskCluster) => [...state.keptData.values()];
const accept = (cluster: DiskCluster) => cluster.apply({ kind: "data-accept", ...DB });
const ask = (cluster: DiskCluster, request: DataRequest) =>
  cluster.apply({ kind: "data-request", request, isScheduled: false });

function recover(cluster: DiskCluster, row: KeptData | undefined, despiteOwner = false): void {
  const { node, generation } = present(row, "data is kept");
  const outcome = ask(cluster, { kind: "recover", ...DB, node, generation, despiteOwner });
  expect(outcome.kind).toBe("done");
  cluster.run();
}

const BREAKS = [
  ["older", { mark: 0 }],
  ["empty", { folder: "new", isEmpty: true }],
  ["unmounted", { folder: "new", mount: "/" }],
] as const;

/** The task restarts, as after a reboot, and its node looks before the start. */
function broken(sight: (typeof BREAKS)[number][1]): DiskCluster {
  const cluster = new DiskCluster(release("v1"));
  cluster.report(cluster.task("j", "db", 1), "running", { pause: "restart" });
  cluster.see(sight);
  return cluster.run();
}

test.each(BREAKS)("data that is %s gets no task, copy, snapshot or move", (found, sight) => {
  const cluster = broken(sight);
  const rows = rowsOf(cluster);
  expect([lineageOf(cluster)?.break, cluster.skip(3_600_000).images]).toEqual([found, ""]);
  for (const outcome of [
    ask(cluster, { kind: "copy", ...DB }),
    ask(cluster, { kind: "move", ...DB, node: idOf("c"), paths: [] }),
    cluster.apply({ kind: "snapshot-create", job: "j" }),
  ])
    expect(outcome).toMatchObject({ fault: { details: { break: found } } });
  expect([cluster.deploy(release("v2")).images, rowsOf(cluster)]).toEqual(["", rows]);
});

const ENDS = {
  "the known data": (cluster: DiskCluster) => cluster.see({ mark: 1_000 }),
  "a recovery": (cluster: DiskCluster) => recover(cluster, rowsOf(cluster)[0]),
  "an acceptance": accept,
};

test.each(
  BREAKS.flatMap((each) => Object.entries(ENDS).map((end) => [end[0], each, end[1]] as const)),
)("%s ends the break %j", (name, [, sight], end) => {
  const cluster = broken(sight);
  end(cluster);
  cluster.run();
  expect([cluster.images, lineageOf(cluster)?.break]).toEqual(["v1", undefined]);
  expect(lineageOf(cluster)?.loss).toBeUndefined();
  const copy = rowsOf(cluster).find(({ kind }) => kind === "copy");
  expect(copy?.atMs).toBeGreaterThan(cluster.now - 12_000);
  expect(cluster.kept.includes("aside: v1")).toBe(name === "an acceptance");
  expect(accept(cluster)).toMatchObject({ changed: false });
});

test.each(BREAKS)("a task that runs is stopped only for older data: %s", (found, sight) => {
  const cluster = new DiskCluster(release("v1"));
  cluster.see(sight);
  expect(cluster.run().images).toBe(found === "older" ? "" : "v1");
});

test("a new folder with files keeps its task, and sets the copies aside", () => {
  const cluster = new DiskCluster(release("v1"));
  cluster.see({ folder: "new" });
  expect([cluster.run().trace, cluster.kept]).toEqual([[], ["aside: v1", "copy: v1"]]);
  expect(rowsOf(cluster).filter(({ remade }) => remade)).toHaveLength(1);
  accept(cluster);
  expect(rowsOf(cluster).filter(({ remade }) => remade)).toEqual([]);
  expect(cluster.kept).toEqual(["aside: v1", "copy: v1"]);
});

test("an answer counts only from the owner, and for the present watch", () => {
  const cluster = new DiskCluster(release("v1"));
  const order = () => watchOn(cluster).id;
  const result = { sights: { "j_db.1": { ...SIGHT, mark: 0 } } };
  const earlier = order();
  cluster.run();
  cluster.apply({ kind: "data-result", node: idOf("a"), order: earlier, result });
  cluster.apply({ kind: "data-result", node: idOf("b"), order: order(), result });
  expect(lineageOf(cluster)?.break).toBeUndefined();
});

test("data without a lineage begins to be watched, and raises no alarm", () => {
  const cluster = new DataCluster(copied(1));
  const result = { bytes: { "j_db.1": 1 }, folders: { "j_db.1": "first" } };
  cluster.resultOf = () => result;
  cluster.wait(10_000);
  const watch = watchOn(cluster);
  expect(watch.expected).toEqual({ parts: { "j_db.1": { folder: "first" } } });
  const sights = { "j_db.1": { ...SIGHT, isEmpty: true } };
  cluster.apply({
    kind: "data-result",
    node: idOf("a"),
    order: watch.id,
    result: { sights },
  });
  expect(Object.keys(lineageOf(cluster) ?? {}).toSorted()).toEqual(["index", "parts"]);
  expect([cluster.kept, cluster.places]).toEqual([["copy b"], ["a"]]);
});

test("the last good copy stays through a failure, its rollback and a retry", () => {
  const cluster = new DiskCluster(release("v1"));
  for (const image of ["spoils", "v1", "spoils"]) {
    cluster.deploy(release(image)).skip(600_000);
    expect(cluster.kept).toEqual(["aside: v1", "copy: v1 spoils"]);
  }
  cluster.deploy(release("v1"));
  recover(
    cluster,
    rowsOf(cluster).find(({ isLastGood }) => isLastGood),
    true,
  );
  expect([cluster.skip(60_000).images, cluster.data()]).toEqual(["v1", "v1"]);
});

test.each([
  [
    "a failed release",
    (cluster: DiskCluster) =>
      cluster.put("j", { ...release("bad"), update: { failureAction: "pause" } }),
  ],
  [
    "a stop",
    (cluster: DiskCluster) => cluster.apply({ kind: "job-stop", job: "j", service: null }),
  ],
])("the copy from before %s goes when the services work again", (_what, harm) => {
  const cluster = new DiskCluster(release("v1"));
  harm(cluster);
  expect(cluster.run().skip(600_000).kept).toContain("aside: v1");
  cluster.deploy(release("v2")).skip(60_000);
  expect(cluster.kept).toEqual([expect.stringMatching(/^copy: v1.* v2$/)]);
});

test.each([true, false])("a recovery records lost writes if it is automatic: %s", (isAutomatic) => {
  const service = release("v1", isAutomatic ? { recover: RECOVER } : {});
  const cluster = new DiskCluster({ ...service, partition: "at-most-one" });
  const [[copy], untilMs] = [rowsOf(cluster), cluster.now];
  cluster.liveness("a", "down");
  cluster.skip(80_000);
  if (!isAutomatic) recover(cluster, copy);
  const loss = isAutomatic ? { fromMs: copy?.atMs, untilMs, nodeName: "a" } : undefined;
  expect([cluster.run().images, lineageOf(cluster)?.loss]).toEqual(["v1", loss]);
  ask(cluster, { kind: "move", ...DB, node: null, paths: [] });
  expect(lineageOf(cluster.run())?.loss).toEqual(loss);
  expect(accept(cluster)).toMatchObject({ changed: isAutomatic });
  expect(lineageOf(cluster)?.loss).toBeUndefined();
});

// The columns: the owner's last upload, its answer, and whether a copy follows it.
test.each([
  ["is recorded", undefined, false],
  ["has no answer", null, false],
  ["has reported a failure", fault("unreachable", "The connection broke", ""), false],
  ["is recorded, and older than the copy", undefined, true],
  ["has no answer, and is older than the copy", null, true],
] as const)(
  "after an automatic recovery, only a descendant replaces a backup that %s",
  (_what, answer, isCopied) => {
    const service = release("v1", { recover: RECOVER, everyMs: 600_000 });
    const cluster = new DiskCluster({ ...service, partition: "at-most-one" });
    const keep = { last: 1, daily: 0, weekly: 0, monthly: 0 };
    const target = { name: "far", repository: "/far", everyMs: 1e7, keep };
    const nextLife = () => {
      const { source } = present(cluster.run(20, "upload").open[0], "a backup is open");
      const orders = ordersOf(cluster.state, present(source, "it has data"));
      const upload = orders.find((order) => order.kind === "upload");
      return present(upload?.volumes[0]?.sinceMs, "it says since when the data lives");
    };
    cluster.apply({ kind: "backup-target-put", target });
    const before = nextLife();
    if (answer !== undefined) cluster.answers.set("upload a", answer);
    cluster.run(5);
    if (isCopied) ask(cluster, { kind: "copy", ...DB });
    cluster.run(5).liveness("a", "down");
    expect(lineageOf(cluster.skip(80_000).run())?.loss).toBeDefined();
    cluster.apply({ kind: "job-backup", job: "j", target: null });
    expect(nextLife() === before).toBe(isCopied);
  },
);

test("copies and snapshots go on during an upload, and leave its capture alone", () => {
  const cluster = new DiskCluster(release("v1"));
  const keep = { last: 1, daily: 0, weekly: 0, monthly: 0 };
  const target = { name: "far", repository: "/far", everyMs: 1e7, keep };
  cluster.answers.set("upload", null);
  cluster.apply({ kind: "backup-target-put", target });
  cluster.run(20, "upload");
  const orders = () => ordersOf(cluster.state, idOf("a"));
  for (const phase of ["capture", "send"] as const) {
    cluster.run(20, phase);
    expect(orders().filter((order) => "isSpare" in order)).toHaveLength(1);
  }
  cluster.deploy(release("v2")).run();
  expect([cluster.saved, cluster.kept]).toEqual([["v1"], ["copy: v1 v2"]]);
  expect(cluster.open.filter(({ source }) => source)).toMatchObject([{ phase: "upload" }]);
  const drops = cluster.log.filter(
    ({ command }) => command.kind === "data-result" && command.order.includes(" work "),
  );
  expect(drops).toEqual([]);
});

test("a disk from before its first mark runs on, and replaces no copy", () => {
  const cluster = new DiskCluster(release("v1"));
  cluster.see({});
  expect([cluster.run().images, cluster.kept]).toEqual(["v1", ["aside: v1", "copy: v1"]]);
});

test.each([
  [{ isEmpty: true }, undefined],
  [{ mount: "/" }, "unmounted"],
])("a path that nobody has named as data, made anew with %j, has the break %s", (sight, found) => {
  const path = { kind: "bind", source: "/mnt/data/x", target: "/x", ...MOUNT } as const;
  const cluster = new DiskCluster(db({ volumes: [path] }));
  const [id] = [...cluster.state.volumes.keys()];
  cluster.see({}, {}, id);
  cluster.see({ folder: "new", ...sight }, {}, id);
  expect([...cluster.state.volumes.values()].map(({ lineage }) => lineage?.break)).toEqual([found]);
});

test("data on a network file system raises no alarm, whatever was noted of it", () => {
  const cluster = new DiskCluster(release("v1"));
  cluster.see({ folder: ON_NETWORK, mount: "/nfs", mark: 99, isEmpty: true });
  expect([lineageOf(cluster)?.break, cluster.kept]).toEqual([undefined, ["copy: v1"]]);
});

test.each([
  ["depends on the database", ["db"], ["aside: v1", "copy: v1"]],
  ["has nothing to do with it", [], ["copy: v1"]],
])("the last good copy while a failing service %s", (_what, needs, kept) => {
  const dependsOn = needs.map(
    (service) => ({ service, condition: "started", isRequired: true, restarts: false }) as const,
  );
  const cluster = new DiskCluster(release("v1"));
  cluster.deploy(release("v1"), serviceSpec("web", { image: "bad", dependsOn }));
  expect(cluster.run().kept).toEqual(kept);
});

test.each([{ pause: "restart" }, { healthy: false }, { attempts: 2 }] as const)(
  "the last good copy outlasts the stop of a failing client, until that works again: %j",
  (trouble) => {
    const dependsOn = [
      { service: "db", condition: "started", isRequired: true, restarts: false },
    ] as const;
    const job = (image: string) => [release("v1"), serviceSpec("web", { image, dependsOn })];
    const cluster = new DiskCluster(release("v1")).deploy(...job("first")).skip(600_000);
    cluster.report(cluster.task("j", "web", 1), "running", {
      ...trouble,
      startedAtMs: cluster.now,
    });
    cluster.apply({ kind: "job-stop", job: "j", service: "web" });
    expect(cluster.run().skip(600_000).kept).toEqual(["aside: v1", "copy: v1"]);
    expect(cluster.deploy(...job("good")).run().kept).toEqual(["copy: v1"]);
  },
);

test("a scratch path that is new after a boot leaves the copies alone", () => {
  const path = { kind: "bind", source: "/srv/scratch", target: "/srv/scratch", ...MOUNT } as const;
  const cluster = new DiskCluster({ ...release("v1"), volumes: [...db().volumes, path] });
  for (const folder of ["first", "second"]) cluster.see({ folder }, {}, "j:/srv/scratch.1");
  expect(cluster.run().kept).toEqual(["copy: v1"]);
});

test.each(["capture", "prepare", "keep"])("a first %s that fails keeps no room", (step) => {
  const cluster = new DiskCluster(db({ image: "v1" }));
  for (const each of ["capture", step])
    cluster.answers.set(each, fault("conflict", "Too slow", ""));
  cluster.answers.set("drop", null);
  cluster.deploy(release(step === "capture" ? "v1" : "v2"));
  expect(ordersOf(cluster.state, idOf("a"))).toContainEqual(
    expect.objectContaining({ what: "work" }),
  );
});

test("a client that has failed for long does not cost the last copy of a running database", () => {
  const dependsOn = [
    { service: "db", condition: "started", isRequired: true, restarts: false },
  ] as const;
  const cluster = new DiskCluster(release("v1"));
  for (const image of ["v1", "v2", "v3", "spoils"])
    cluster.deploy(release(image), serviceSpec("web", { image: "bad", dependsOn })).run();
  expect(cluster.kept).toEqual(["aside: v1", "aside: v1 v2 v3", "copy: v1 v2 v3 spoils"]);
});

test("accepting a break deletes no copy of the branches before it", () => {
  const cluster = new DiskCluster(release("v1"));
  for (const folder of ["second", "third"]) {
    cluster.see({ folder });
    cluster.run();
  }
  cluster.see({ folder: "fourth", isEmpty: true });
  expect(cluster.run().kept).toEqual(["aside: v1", "aside: v1", "copy: v1"]);
  accept(cluster);
  expect(cluster.kept).toEqual(["aside: v1", "aside: v1", "aside: v1"]);
});

test("data is good during an update until a step of the release may start", () => {
  const dependsOn = [
    { service: "step", condition: "completed", isRequired: true, restarts: false },
  ] as const;
  const job = (image: string) => [
    { ...release(image, { snapshot: false }), dependsOn },
    serviceSpec("step", { image, ...NEVER }),
  ];
  const cluster = new DiskCluster(...job("v1")).skip(60_000);
  const hasWorked = () =>
    healthOf(cluster.state, [...cluster.state.volumes.values()], cluster.now).hasWorked;
  const fresh = () => cluster.live("j").filter(({ version }) => version === 2);
  cluster.apply({ ...jobPut("j", ...job("v2")), caller: idOf("a") });
  expect(hasWorked()).toBe(true);
  cluster.pass();
  expect([fresh().length > 0, hasWorked()]).toEqual([true, false]);
  for (const task of fresh()) if (task.isCheck) cluster.report(task, "complete");
  cluster.pass();
  const step = fresh().find(({ service }) => service === "step");
  cluster.report(present(step, "it starts first"), "running");
  expect([cluster.images, hasWorked()]).toEqual(["v1 v2", false]);
});

const needs = (service: string, condition: "started" | "completed") =>
  [{ service, condition, isRequired: true, restarts: false }] as const;

const withStep = (image: string) => [
  release("v1", { snapshot: false }),
  serviceSpec("step", { image, ...NEVER, dependsOn: needs("db", "started") }),
  serviceSpec("web", { image, dependsOn: needs("step", "completed") }),
];

test("nor is it good from when a client's step may start, until that client's update is over", () => {
  const cluster = new DiskCluster(...withStep("v1")).skip(60_000);
  const hasWorked = () =>
    healthOf(cluster.state, [...cluster.state.volumes.values()], cluster.now).hasWorked;
  const step = () => cluster.task("j", "step", 1);
  expect(hasWorked()).toBe(true);
  cluster.apply({ ...jobPut("j", ...withStep("v2")), caller: idOf("a") });
  for (let round = 0; round < 5; round++) {
    cluster.pass();
    for (const task of cluster.live("j")) if (task.isCheck) cluster.report(task, "complete");
  }
  expect([step().version, step().state, hasWorked()]).toEqual([2, "assigned", false]);
  cluster.report(step(), "complete", { exitCode: 0 });
  expect(hasWorked()).toBe(false);
  cluster.skip(60_000).skip(60_000);
  expect(hasWorked()).toBe(true);
});
