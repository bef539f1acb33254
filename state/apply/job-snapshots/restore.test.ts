import { expect, test } from "vitest";
import { present } from "../../../lib/assert.ts";
import { fault } from "../../../lib/errors.ts";
import { idOf, jobPut, serviceSpec } from "../../../test/fixtures/cluster.ts";
import { DB, db, MOUNT, named } from "../../../test/fixtures/data-cluster.ts";
import { DiskCluster } from "../../../test/fixtures/disk-cluster.ts";
import { pinnedTo } from "../../../test/fixtures/node-names.ts";
import { NEVER } from "../../../test/fixtures/scenes.ts";
import { tokenCreate, withToken } from "../../../test/fixtures/tokens.ts";
import type { Command } from "../../command.ts";
import { ordersOf } from "../../data/orders.ts";
import { releasesSince, rollbackSnapshot } from "../../job-snapshots/snapshots.ts";
import type { ServiceSpec } from "../../spec.ts";
import { snapshotFacts } from "../../../node/core/views/data/snapshots.ts";

const v = (image: string, changes: Partial<ServiceSpec> = {}) => db({ image, ...changes });
const both = (image: string) => [
  v(image),
  serviceSpec("web", { image, volumes: [named("up")], ...pinnedTo("b") }),
];
const ROLLBACK = { kind: "job-rollback", job: "j", to: null, ifVersion: null } as const;
const CONFLICT = { kind: "refused", fault: { code: "conflict" } };
const PHASES = ["stage", "stop", "install"] as const;

/** Does what `orch rollback --with-data` does. */
function undo(cluster: DiskCluster): DiskCluster {
  const { state } = cluster;
  const job = present(state.jobs.get("j"), "the job exists");
  const { id } = present(
    rollbackSnapshot(state, job, state.versionsOf("j"), undefined),
    "it has one",
  );
  cluster.trace.length = 0;
  expect(cluster.restore(id).kind).toBe("done");
  return cluster;
}

const updated = () => new DiskCluster(...both("v1")).deploy(...both("v2"));
const stateOf = (cluster: DiskCluster) => [cluster.images, cluster.data(), cluster.data("j_up.1")];
const [OLD, NEW] = [
  ["v1 v1", "v1", "v1"],
  ["v2 v2", "v1 v2", "v1 v2"],
];

test.each([
  ["a good release", "v3"],
  ["a release that went back by itself", "bad"],
  ["a rollback that has failed", "spoils"],
  ["a paused release", "spoils!"],
  ["a plain rollback", "v3 back"],
  ["a plain rollback of a paused release", "spoils! back"],
  ["a retry", "spoils spoils"],
  ["a paused retry", "spoils! back spoils!"],
  ["several failed fixes", "spoils v3 v4 v5"],
  ["several paused fixes", "spoils! v3! v4! v5!"],
  ["a failure and the old file", "spoils! v2"],
])("a rollback with data undoes %s", (_what, story) => {
  const cluster = new DiskCluster(v("v1")).deploy(v("v2"));
  for (const word of story.split(" ")) {
    const pauses = word.endsWith("!") ? ({ update: { failureAction: "pause" } } as const) : {};
    if (word === "back") cluster.apply(ROLLBACK);
    else cluster.put("j", v(word.replace("!", ""), pauses));
    cluster.run();
  }
  const later = cluster.data();
  undo(cluster).run();
  expect([cluster.images, cluster.data(), cluster.kept]).toEqual([
    "v2",
    "v1 v2",
    [`aside: ${later}`],
  ]);
  expect(cluster.trace.filter((line) => !line.startsWith("stop"))).toEqual(["start db v2"]);
});

const pair = (own: string, web: string) => [v(own), serviceSpec("web", { image: web })];

test.each([
  ["a failed release", pair("v3", "bad"), ["v1 v2", "v1 v2"]],
  ["a good release", pair("v3", "v3"), ["v1 v2", "v1 v2"]],
  ["a retry", pair("v2", "bad"), ["v1 v1", "v1"]],
  ["the old file", pair("v1", "v1"), ["v1 v1", "v1"]],
])("a rollback with data undoes %s after one that went back in part", (_what, later, expected) => {
  const cluster = new DiskCluster(...pair("v1", "v1")).deploy(...pair("v2", "bad"));
  expect(cluster.images).toBe("v1 v2");
  undo(cluster.skip(86_400_000).deploy(...later)).run();
  expect([cluster.images, cluster.data()]).toEqual(expected);
});

test.each([
  { kind: "job-scale", job: "j", replicas: { web: 2 }, ifVersion: null },
  { kind: "job-restart", job: "j", service: "web", ifVersion: null },
] as const)("an undo keeps the writes since a partial rollback and a $kind", (command) => {
  const cluster = new DiskCluster(...pair("v1", "v1")).deploy(...pair("v2", "bad"));
  cluster.apply(command);
  cluster.run();
  const { images } = cluster;
  undo(cluster.deploy(...pair("v3", "v3"))).run();
  expect([cluster.images, cluster.data()]).toEqual([images, "v1 v2"]);
});

test.each(["v2 v4", "bad v4", "bad bad", "bad v4 v5", "bad v4 bad"])(
  "a release without a snapshot is not undone with that of an earlier one: %s",
  (story) => {
    const [first = "", ...later] = story.split(" ");
    const cluster = new DiskCluster(...pair("v1", "v1")).deploy(...pair("v2", first));
    for (const web of ["v3", ...later]) cluster.deploy(...pair("v3", web));
    const { state } = cluster;
    const job = present(state.jobs.get("j"), "the job exists");
    expect(rollbackSnapshot(state, job, state.versionsOf("j"), undefined)).toBeUndefined();
  },
);

test.each([
  ["v2/v2", 1],
  ["v2/bad", 1],
  ["v2/bad v2/bad", 1],
  ["v2/v2 v1/v1", 1],
  ["v2/bad v3/v3", 1],
  ["v2/bad v2/v4", 2],
  ["v2/bad v2/bad v2/v4", 2],
  ["v2/v2 undo v1/v4", 2],
])("after %s, an undo says that it spans %i releases", (story, count) => {
  const cluster = new DiskCluster(...pair("v1", "v1"));
  for (const [own = "", web = ""] of story.split(" ").map((each) => each.split("/")))
    if (own === "undo") undo(cluster).run();
    else cluster.deploy(...pair(own, web));
  const [job, versions] = [cluster.state.jobs.get("j"), cluster.state.versionsOf("j")];
  const snapshot = job && rollbackSnapshot(cluster.state, job, versions, undefined);
  expect(snapshot && releasesSince(versions, snapshot)).toBe(count);
});

test.each([
  ["nothing", [], true],
  ["a retry", [pair("v2", "bad")], true],
  [
    "a failed release of the web",
    [[v("v2"), serviceSpec("web", { image: "bad", command: ["other"] })]],
    false,
  ],
])("a snapshot's advice after a partial rollback and %s", (_what, releases, isAdvised) => {
  const cluster = new DiskCluster(...pair("v1", "v1")).deploy(...pair("v2", "bad"));
  for (const services of releases) cluster.skip(86_400_000).deploy(...services);
  const job = present(cluster.state.jobs.get("j"), "the job exists");
  expect(snapshotFacts(cluster.state, job).undoAtMs !== undefined).toBe(isAdvised);
});

test("the oldest version in a history that has lost the snapshot's is no release", () => {
  const { state } = new DiskCluster(v("v1")).deploy(v("v2"));
  const [job, versions] = [state.jobs.get("j"), state.versionsOf("j")];
  const snapshot = job && rollbackSnapshot(state, job, versions, undefined);
  expect(snapshot && releasesSince(versions.slice(1), snapshot)).toBe(0);
});

test("a rollback with data undoes only the last deployment of a good release", () => {
  const cluster = new DiskCluster(v("v1")).deploy(v("v2")).deploy(v("v1")).deploy(v("v2"));
  undo(cluster).run();
  expect([cluster.images, cluster.data()]).toEqual(["v1", "v1 v2"]);
});

test.each(["v2", "bad"])(
  "a rollback with data undoes the step %s, and stops all tasks first",
  (next) => {
    const dependsOn = [
      { service: "step", condition: "completed", isRequired: true, restarts: false },
    ] as const;
    const app = (image: string) => [
      v("db"),
      serviceSpec("step", { image, ...NEVER, volumes: [named("db")] }),
      serviceSpec("web", { image, dependsOn }),
    ];
    const cluster = undo(new DiskCluster(...app("v1")).deploy(...app(next)));
    expect(cluster.run(5, "install").images).toBe("");
    expect([cluster.run().images, cluster.data()]).toEqual(["db v1", "db v1"]);
    expect(cluster.trace.filter((line) => line.startsWith("start") && line.endsWith(next))).toEqual(
      [],
    );
  },
);

const withStep = (image: string, replicas = 1) => [
  v("db"),
  serviceSpec("step", { image, replicas, ...NEVER }),
  serviceSpec("web", {
    image: image === "bad" ? "web" : image,
    dependsOn: [{ service: "step", condition: "completed", isRequired: true, restarts: false }],
  }),
];
const stepsOf = ({ trace }: DiskCluster) => trace.filter((line) => line.startsWith("start step"));

test.each([
  ["v2", 1],
  ["v2", 2],
  ["bad", 1],
])("an undo of %s repeats no completed step with %i replicas, also the second time", (next, n) => {
  const cluster = new DiskCluster(...withStep("v1", n));
  for (let round = 0; round < 2; round++) {
    expect(stepsOf(cluster.deploy(...withStep(next, n)))).toContain(`start step ${next}`);
    undo(cluster).run();
    expect([stepsOf(cluster), cluster.images]).toEqual([[], "db v1"]);
  }
  expect(stepsOf(cluster.deploy(...withStep("v1", n)))).toEqual([]);
  cluster.apply({ kind: "job-restart", job: "j", service: "step", ifVersion: null });
  expect(stepsOf(cluster.run())).toHaveLength(n);
});

test("a restore brings back a removed step as completed", () => {
  const cluster = new DiskCluster(...withStep("v1"));
  const id = cluster.snapshot();
  cluster.deploy(v("db")).skip(86_400_000).restore(id);
  expect([stepsOf(cluster.run()), cluster.images]).toEqual([[], "db v1"]);
});

test("a restore runs a step that had not completed at the snapshot", () => {
  const cluster = new DiskCluster(...withStep("bad")).deploy(...withStep("v2"));
  cluster.trace.length = 0;
  cluster.restore(present(cluster.snapshots[0], "it has one").id);
  expect(stepsOf(cluster.run())).toEqual(["start step bad"]);
});

test("version and data return together on two nodes, however late one of them is", () => {
  const cluster = undo(updated());
  cluster.answers.set("stage b", null);
  expect([stateOf(cluster.run()), cluster.trace]).toEqual([NEW, []]);
  cluster.answers.clear();
  cluster.answers.set("install b", null);
  expect(cluster.run().trace).not.toContain("start web v1");
  cluster.answers.clear();
  expect(stateOf(cluster.run())).toEqual(OLD);
  expect([cluster.kept, cluster.saved]).toEqual([["aside: v1 v2", "aside: v1 v2"], ["v1 + v1"]]);
});

test("a restore that fails on one node changes nothing", () => {
  const cluster = undo(updated());
  cluster.answers.set("stage b", fault("too-large", "The disk is full", ""));
  expect([stateOf(cluster.run()), cluster.trace, cluster.open]).toEqual([NEW, [], []]);
});

test.each(PHASES)("a cancel in the phase %s leaves all or nothing", (phase) => {
  const cluster = undo(updated()).run(5, phase);
  cluster.apply({ kind: "data-cancel", operation: `${cluster.open[0]?.id}` });
  expect([stateOf(cluster.run()), cluster.open]).toEqual([phase === "install" ? OLD : NEW, []]);
});

test.each(PHASES)("a node that is down in the phase %s leaves all or nothing", (phase) => {
  const cluster = undo(updated()).run(5, phase);
  cluster.liveness("b", "down");
  cluster.run().skip(600_000).liveness("b", "ready");
  expect([stateOf(cluster.run()), cluster.open]).toEqual([phase === "install" ? OLD : NEW, []]);
});

test.each(PHASES)("nothing disturbs a restore in the phase %s", (phase) => {
  const cluster = undo(updated()).run(5, phase);
  const id = present(cluster.snapshots[0], "it has one").id;
  const request = { kind: "move", ...DB, node: idOf("c"), paths: [] } as const;
  const commands: Command[] = [
    { kind: "data-request", request, isScheduled: false },
    { kind: "snapshot-create", job: "j" },
    { kind: "snapshot-remove", job: "j", id },
  ];
  if (phase !== "install")
    commands.push(jobPut("j", ...both("v3")), ROLLBACK, {
      kind: "snapshot-restore",
      job: "j",
      id,
      shared: [],
      ifVersion: null,
    });
  for (const command of commands) expect(cluster.apply(command)).toMatchObject(CONFLICT);
  expect(stateOf(cluster.run())).toEqual(OLD);
});

test("an update during the install starts on the restored data, after a snapshot of it", () => {
  const cluster = undo(updated())
    .run(5, "install")
    .deploy(...both("v3"));
  expect(stateOf(cluster)).toEqual(["v3 v3", "v1 v3", "v1 v3"]);
  expect(cluster.saved[0]).toBe("v1 + v1");
  expect(cluster.snapshots[0]?.version).toBe(3);
});

test("a second restore during the install ends with its own version and data", () => {
  const cluster = updated();
  const later = cluster.snapshot();
  undo(cluster).run(5, "install").restore(later);
  expect([stateOf(cluster.run()), cluster.open]).toEqual([NEW, []]);
});

test.each(["stage", "stop"] as const)(
  "a job that is removed in the phase %s keeps its data",
  (phase) => {
    const cluster = undo(updated()).run(5, phase);
    cluster.apply({ kind: "job-remove", job: "j", force: true });
    expect([stateOf(cluster.run()), cluster.open]).toEqual([["", "v1 v2", "v1 v2"], []]);
  },
);

test("a restore stays stopped in a stopped job", () => {
  const cluster = updated();
  cluster.apply({ kind: "job-stop", job: "j", service: null });
  expect(stateOf(undo(cluster.run()).run())).toEqual(["", "v1", "v1"]);
});

test("a restore after a move takes the services back to the snapshot's node", () => {
  const cluster = new DiskCluster(v("v1")).deploy(v("v2"));
  const request = { kind: "move", ...DB, node: idOf("b"), paths: [] } as const;
  cluster.apply({ kind: "data-request", request, isScheduled: false });
  undo(cluster.run()).run();
  expect([cluster.images, cluster.data(), cluster.task("j", "db", 1).node]).toEqual([
    "v1",
    "v1",
    idOf("a"),
  ]);
});

test("a restore during the snapshot of an update does not let the update touch the data", () => {
  const cluster = new DiskCluster(v("v1"));
  const id = cluster.snapshot();
  cluster.answers.set("keep", null).set("stage", null);
  cluster.deploy(v("v2", { protection: [{ target: null, snapshot: "required" }] })).restore(id);
  expect(cluster.run().data()).toBe("v1");
});

test("a new job of the same name does not get the version of another one's snapshot", () => {
  const cluster = new DiskCluster(v("v1"));
  const id = cluster.snapshot();
  cluster.apply({ kind: "job-remove", job: "j", force: true });
  cluster.run().deploy(v("w1")).deploy(v("w2")).restore(id);
  expect([cluster.run().images, cluster.data()]).toEqual(["w2", "v1 w2"]);
});

test.each([false, true])(
  "a folder that another job uses returns only if it is named: %s",
  (isNamed) => {
    const folder = { kind: "bind", source: "/srv/up", target: "/up", ...MOUNT } as const;
    const own = { volumes: [named("db"), folder], protection: [{ target: "/up", backup: true }] };
    const cluster = new DiskCluster(v("v1", own));
    cluster.put("other", serviceSpec("web", { volumes: [folder], ...pinnedTo("a") }));
    const id = cluster.run().snapshot();
    cluster.deploy(v("v2", own));
    expect(cluster.restore(id, "j_nothing")).toMatchObject({ fault: { code: "not-found" } });
    expect(cluster.restore(id)).toMatchObject({ fault: { details: { lacking: ["j:/srv/up"] } } });
    const partial = {
      kind: "snapshot-restore",
      job: "j",
      id,
      shared: [],
      ifVersion: null,
    } as const;
    if (isNamed) cluster.restore(id, "j:/srv/up");
    else cluster.apply({ ...partial, isPartial: true });
    expect([cluster.run().data(), cluster.data("j:/srv/up.1")]).toEqual([
      "v1",
      isNamed ? "v1" : "v1 v2",
    ]);
    expect(cluster.trace.includes("stop web nginx:1")).toBe(isNamed);
  },
);

test("a folder that another job only reads does not return unasked", () => {
  const folder = { kind: "bind", source: "/srv/up", target: "/up", ...MOUNT } as const;
  const cluster = new DiskCluster(
    v("v1", { volumes: [folder], protection: [{ target: "/up", backup: true }] }),
  );
  cluster.put(
    "other",
    serviceSpec("web", { volumes: [{ ...folder, readOnly: true }], ...pinnedTo("a") }),
  );
  expect(cluster.restore(cluster.run().snapshot())).toMatchObject(CONFLICT);
});

test.each([
  ["no grant", ["j"], [], "create"],
  ["all earlier flags", ["*"], ["privileged", "process", "docker-socket", "priority"], "create"],
  ["the grant", ["j"], ["snapshots"], "create restore remove"],
  ["the grant for another job", ["k"], ["snapshots"], ""],
])("what a token with %s may do with snapshots", (_what, jobs, grants, allowed) => {
  const cluster = new DiskCluster(v("v1"));
  const [job, id] = ["j", cluster.snapshot()];
  expect(cluster.apply(tokenCreate("ci", { role: "deploy", jobs, grants })).kind).toBe("done");
  const commands: Record<string, Command> = {
    create: { kind: "snapshot-create", job },
    shared: { kind: "snapshot-restore", job, id, shared: ["j_db"], ifVersion: null },
    restore: { kind: "snapshot-restore", job, id, shared: [], ifVersion: null },
    remove: { kind: "snapshot-remove", job, id },
    accept: { kind: "data-accept", ...DB },
  };
  const done = Object.entries(commands).flatMap(([word, command]) => {
    const outcome = cluster.run().apply(command, null, withToken("ci"));
    return outcome.kind === "done" ? word : [];
  });
  expect(done.join(" ")).toBe(allowed);
});

test("a snapshot of stopped services is preferred to a much older one", () => {
  const cluster = new DiskCluster(v("v1"));
  const early = cluster.snapshot();
  cluster.skip(86_400_000).apply({ kind: "job-stop", job: "j", service: null });
  const { state } = cluster.run().deploy(v("spoils", { update: { failureAction: "pause" } }));
  const job = present(state.jobs.get("j"), "the job exists");
  expect(rollbackSnapshot(state, job, state.versionsOf("j"), undefined)?.id).toBeGreaterThan(early);
});

test("a snapshot that a restore has used up is no longer listed", () => {
  const cluster = updated();
  cluster.installed = { hasConsumed: true };
  expect([stateOf(undo(cluster).run()), cluster.saved]).toEqual([OLD, []]);
});

test("a folder inside a restored one raises no alarm", () => {
  const volumes = ["/up", "/up/tmp"].map(
    (target) =>
      ({
        kind: "bind",
        source: `/srv${target}`,
        relative: `.${target}`,
        target,
        ...MOUNT,
      }) as const,
  );
  const keys = { volumes, protection: [{ target: "/up/tmp", backup: false }] };
  const [cluster, inner] = [new DiskCluster(v("v1", keys)), "j:/srv/up/tmp.1"];
  cluster.see({}, {}, inner);
  undo(cluster.deploy(v("v2", keys)))
    .run()
    .see({ folder: "new", isEmpty: true }, {}, inner);
  expect(cluster.state.volumes.get(inner)?.lineage).not.toHaveProperty("break");
});

test.each([
  ["its version returns", "", true],
  ["the bad release would start on it", "removed", false],
  ["nothing would start on it", "removed, stopped", true],
])("a restore may use up its snapshot if %s: %s %s", (_when, story, mayConsume) => {
  const cluster = new DiskCluster(v("v1"));
  if (story.includes("removed")) cluster.apply({ kind: "job-remove", job: "j", force: true });
  cluster.run().deploy(v("spoils"));
  if (story.includes("stopped")) cluster.apply({ kind: "job-stop", job: "j", service: null });
  cluster.restore(present(cluster.snapshots.at(-1), "it has one").id);
  const orders = ordersOf(cluster.run(5, "stage").state, idOf("a"));
  expect(orders.map((order) => "mayConsume" in order)).toEqual([mayConsume]);
});

test("a refusal during a restore names the snapshot", () => {
  const cluster = new DiskCluster(db());
  cluster.restore(cluster.snapshot());
  const request = { kind: "move", volume: "j_db", slot: 1, node: null, paths: [] } as const;
  expect(cluster.apply({ kind: "data-request", request, isScheduled: false })).toMatchObject({
    fault: { message: "j_db is being restored from a snapshot" },
  });
});

const OTHER = { kind: "named", name: "sql", target: "/sql", driver: null, ...MOUNT } as const;
const TMPFS = { name: "local", options: { type: "tmpfs", device: "tmpfs" } };

test.each<[string, Partial<ServiceSpec>, readonly string[]]>([
  ["replicas", { replicas: 2, volumes: [{ ...OTHER, replicas: "own" }] }, ["j_sql", "j_sql"]],
  ["a share", { volumes: [{ ...OTHER, shared: true }] }, ["j_sql"]],
  [
    "a shared path",
    { volumes: [{ kind: "bind", source: "/nfs", target: "/a", readOnly: false, shared: true }] },
    ["j:/nfs"],
  ],
  ["a plugin", { volumes: [{ ...OTHER, driver: { name: "cloud", options: {} } }] }, ["j_sql"]],
  ["a share that is only read", { volumes: [{ ...OTHER, shared: true, readOnly: true }] }, []],
  ["memory", { volumes: [{ ...OTHER, driver: TMPFS }] }, []],
])("an undo beside the data of %s is whole, or needs a flag", (_what, keys, lacking) => {
  const other = serviceSpec("sql", keys);
  const cluster = new DiskCluster(v("v1"), other).deploy(v("v2"), other);
  const { id } = present(cluster.snapshots[0], "it has one");
  const outcome = cluster.restore(id);
  expect(outcome.kind === "done" ? [] : outcome.fault.details["lacking"]).toEqual(lacking);
  expect(cluster.run().data()).toBe(lacking.length > 0 ? "v1 v2" : "v1");
  cluster.apply({
    kind: "snapshot-restore",
    job: "j",
    id,
    shared: [],
    ifVersion: null,
    isPartial: true,
  });
  expect(cluster.run().data()).toBe("v1");
});

const apart = (image: string) => [v(image), serviceSpec("web", { image, ...pinnedTo("b") })];

test("a lost task of the later version is not taken back after a restore", () => {
  const cluster = new DiskCluster(...apart("v1")).deploy(...apart("v2"));
  const { id } = present(
    cluster.live("j").find(({ service }) => service === "web"),
    "it runs",
  );
  cluster.liveness("b", "down");
  undo(cluster).run();
  cluster.liveness("b", "ready", [id]);
  expect(cluster.state.tasks.get(id)).toMatchObject({ state: "lost", desired: "stopped" });
});
