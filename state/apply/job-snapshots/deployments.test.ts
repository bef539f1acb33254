import { expect, test } from "vitest";
import { present } from "../../../lib/assert.ts";
import { fault } from "../../../lib/errors.ts";
import { canaried } from "../../../test/fixtures/canary-cluster.ts";
import { idOf, jobPut, serviceSpec } from "../../../test/fixtures/cluster.ts";
import { db, MOUNT, named } from "../../../test/fixtures/data-cluster.ts";
import { DiskCluster } from "../../../test/fixtures/disk-cluster.ts";
import { pinnedTo } from "../../../test/fixtures/node-names.ts";
import { NEVER } from "../../../test/fixtures/scenes.ts";
import { ON_NETWORK } from "../../data/lineage.ts";
import { isLastResort } from "../../data/risk.ts";
import { JOB_REMOVED, SNAPSHOT_MS, verdictOn } from "../../data/verdict.ts";
import { restoreScope } from "../../job-snapshots/restore-scope.ts";
import { AUTOMATIC, releasesSince, rollbackSnapshot } from "../../job-snapshots/snapshots.ts";
import type { ServiceSpec } from "../../spec.ts";
import { withOwnData } from "../../../test/fixtures/own-data.ts";
import { listSnapshots, restorePlan } from "../../../node/core/views/data/snapshots.ts";

type Changes = Partial<ServiceSpec>;
const v = (image: string, changes: Changes = {}) => db({ image, ...changes });
const web = (image: string, changes: Changes = {}) => serviceSpec("web", { image, ...changes });
const setting = (more: object) => ({ protection: [{ target: null, ...more }] });
const REQUIRED = setting({ snapshot: "required" });
const FULL = fault("too-large", "The disk is full", "");
const AFTER_STEP = {
  dependsOn: [{ service: "step", condition: "completed", isRequired: true, restarts: false }],
} as const;
const app = (image: string, changes: Changes = {}) => [
  v("db", changes),
  serviceSpec("step", { image, ...NEVER }),
  web(image, AFTER_STEP),
];
const bind = (more: object) => ({
  volumes: [{ kind: "bind", source: "/srv/up", target: "/up", ...MOUNT, ...more } as const],
});

test.each<[string, boolean, (version: string) => ServiceSpec[]]>([
  ["the image of a writer", true, (image) => [v(image)]],
  ["a step", true, (image) => app(image)],
  ["the name of the writer", true, (name) => [v("db", { name })]],
  ["the writer of a folder of the job", true, (image) => [v(image, bind({ relative: "./up" }))]],
  [
    "a writer with only snapshots",
    true,
    (image) => [v(image, setting({ backup: false, snapshot: true }))],
  ],
  ["a variable", false, (V) => [v("db", { environment: { V } })]],
  ["a service without data", false, (image) => [v("db"), web(image)]],
  [
    "a reader",
    false,
    (image) => [v("db"), web(image, { volumes: [Object.assign(named("db"), { readOnly: true })] })],
  ],
  ["a writer with `snapshot: false`", false, (image) => [v(image, setting({ snapshot: false }))]],
  ["a writer with `backup: false`", false, (image) => [v(image, setting({ backup: false }))]],
  ["the writer of a folder of the machine", false, (image) => [v(image, bind({}))]],
  ["a replicated writer", false, (image) => [withOwnData(v(image, { replicas: 2 }))]],
])("an update of %s takes a snapshot: %s", (_what, takes, job) => {
  const cluster = new DiskCluster(...job("v1")).deploy(...job("v2"));
  const snapshot = { version: 1, isAutomatic: true, isComplete: true, hasWorked: true };
  expect(cluster.snapshots).toMatchObject(takes ? [snapshot] : []);
  expect(cluster.saved.join()).not.toContain("v2");
  expect(cluster.trace.includes("keep a")).toBe(takes);
  expect(cluster.trace.filter((line) => line.startsWith("start"))).not.toEqual([]);
  expect(cluster.open).toEqual([]);
});

test.each<[string, (version: string) => ServiceSpec[], string]>([
  ["stops first", (image) => [v(image)], "prepare a, stop db v1, keep a, start db v2"],
  [
    "starts first",
    (image) => [v(image, { update: { order: "start-first" } })],
    "prepare a, keep a, start db v2, stop db v1",
  ],
  ["has a step", (image) => app(image), "prepare a, keep a, start step v2"],
  [
    "has data on two nodes",
    (image) => [v(image), web("web", { volumes: [named("up")], ...pinnedTo("b") })],
    "prepare a, prepare b, stop db v1, keep a, keep b, start db v2",
  ],
])("the order of an update that %s", (_what, job, order) => {
  const { trace } = new DiskCluster(...job("v1")).deploy(...job("v2"));
  expect(trace.join(", ").slice(0, order.length)).toBe(order);
});

test("a canary waits for the snapshot", () => {
  const canary = {
    ...canaried("v1"),
    update: { order: "start-first" },
    ...bind({ relative: "./up" }),
  } as const;
  const { trace } = new DiskCluster(canary).deploy({ ...canary, image: "v2" });
  expect(trace.slice(0, 3)).toEqual(["prepare a", "keep a", "start web v2"]);
});

test("the snapshot of a stopped job is taken before its new version starts", () => {
  const cluster = new DiskCluster(v("v1"));
  cluster.apply({ kind: "job-stop", job: "j", service: null });
  cluster.run().deploy(v("v2"));
  expect([cluster.images, cluster.saved]).toEqual(["v2", ["v1"]]);
});

test.each(["prepare", "keep"])("a second update during %s shares the snapshot", (step) => {
  const cluster = new DiskCluster(v("v1"));
  cluster.answers.set(step, null);
  cluster.put("j", v("v2"));
  cluster.run(2).put("j", v("v3"));
  cluster.run(2).answers.clear();
  expect([cluster.run().data(), cluster.saved]).toEqual(["v1 v3", ["v1"]]);
  expect(cluster.snapshots[0]?.version).toBe(1);
});

const LIMITS = [
  ["prepare", SNAPSHOT_MS.preparation, "v1"],
  ["keep", SNAPSHOT_MS.capture, ""],
] as const;

test.each(LIMITS)("a deployment waits for %s at most %i ms", (step, limitMs, meanwhile) => {
  const cluster = new DiskCluster(v("v1"));
  cluster.answers.set(step, null);
  cluster.put("j", v("v2"));
  expect(cluster.run(1).skip(limitMs - 3_000).images).toBe(meanwhile);
  expect([cluster.run(4).images, cluster.saved, cluster.open]).toEqual(["v1", [], []]);
});

test.each(LIMITS)("a deployment that requires a snapshot waits for %s", (step, _ms, meanwhile) => {
  const cluster = new DiskCluster(v("v1", REQUIRED));
  cluster.answers.set(step, null);
  expect(cluster.deploy(v("v2", REQUIRED)).skip(3_600_000).run().images).toBe(meanwhile);
  cluster.answers.clear();
  expect([cluster.run().images, cluster.saved]).toEqual(["v2", ["v1"]]);
});

const ENDS = ["prepare fails", "keep fails", "prepare is cancelled", "keep is cancelled"];

const SWARM = { origin: { kind: "docker-api" } } as const;
const SKIP = { skipsSnapshot: true } as const;

test.each(
  ENDS.flatMap((end) => [
    [end, {}, {}, true] as const,
    [end, {}, SWARM, false] as const,
    [end, REQUIRED, SWARM, true] as const,
    [end, REQUIRED, SKIP, false] as const,
  ]),
)("if %s, a deployment with %j and %j is called off: %s", (end, changes, more, isCalledOff) => {
  for (const job of [
    (image: string) => [v(image, changes)],
    (image: string) => app(image, changes),
  ]) {
    const cluster = new DiskCluster(...job("v1"));
    cluster.answers.set(end.split(" ")[0] ?? "", end.endsWith("fails") ? FULL : null);
    cluster.apply({ ...jobPut("j", ...job("v2")), ...more });
    for (const { id } of cluster.run().open) cluster.apply({ kind: "data-cancel", operation: id });
    expect(cluster.run().images).toContain(isCalledOff ? "v1" : "v2");
    expect(cluster.trace.join().includes("v2")).toBe(!isCalledOff);
    expect([cluster.saved, cluster.open]).toEqual([[], []]);
  }
});

test("a release that the user has taken back does not fail with its snapshot", () => {
  const cluster = new DiskCluster(v("v1"));
  cluster.answers.set("prepare", null);
  cluster.deploy(v("v2")).put("j", v("v1"));
  const { open } = cluster;
  expect(open).toHaveLength(1);
  for (const { id } of open) cluster.apply({ kind: "data-cancel", operation: id });
  expect(cluster.state.deploymentOf("j")?.end?.failure ?? null).toBeNull();
  expect([cluster.run().images, cluster.trace.join().includes("v2")]).toEqual(["v1", false]);
});

const stopping = (image: string) => [v(image), web(image, { update: { order: "stop-first" } })];

test("a release without room stops no service, and names the flag that goes on", () => {
  const cluster = new DiskCluster(...stopping("v1"));
  cluster.answers.set("prepare", null);
  cluster.deploy(...stopping("v2")).answers.set("prepare", FULL);
  expect([cluster.run().images, cluster.trace]).toEqual(["v1 v1", []]);
  expect(cluster.state.deploymentOf("j")?.end?.failure?.cause).toContain("--no-snapshot");
  cluster.apply({ ...jobPut("j", ...stopping("v2")), ...SKIP });
  expect([cluster.run().images, cluster.saved]).toEqual(["v2 v2", []]);
});

test("a user can end the wait for a snapshot, and go on without it", () => {
  const cluster = new DiskCluster(v("v1"));
  cluster.answers.set("prepare", null);
  cluster.deploy(v("v2")).apply({ ...jobPut("j", v("v2")), ...SKIP });
  expect([cluster.run().images, cluster.open]).toEqual(["v2", []]);
});

test.each([
  [{}, "v2"],
  [REQUIRED, "v1"],
])("an update with %j on a node that can never take a snapshot leads to %s", (keys, image) => {
  const cluster = new DiskCluster(v("v1", keys));
  cluster.answers.set("prepare", fault("invalid", "The node does not run as root", ""));
  expect(cluster.deploy(v("v2", keys)).images).toBe(image);
});

test.each(
  ["prepare", "keep"].flatMap((step) => [
    [step, "a", "j_logs.1", ["j_db", "j_up"], "j_logs"] as const,
    [step, "b", "j_up.1", ["j_db", "j_logs"], "j_up"] as const,
    [step, "b", undefined, ["j_db", "j_logs"], "j_up"] as const,
  ]),
)("if %s on %s refuses the part %s, the release saves %j", (step, node, part, saved, lacking) => {
  const other = web("web", { volumes: [named("up")], ...pinnedTo("b") });
  const volumes = [named("db"), named("logs")];
  const cluster = new DiskCluster(v("v1", { volumes }), other);
  const details = part === undefined ? {} : { refusedPart: part };
  const refusal = fault("invalid", "It contains a mount point", "", details);
  cluster.answers.set(`${step} ${node}`, refusal);
  cluster.deploy(v("v2", { volumes }), other);
  const snapshot = present(cluster.snapshots[0], "the rest has a snapshot");
  expect(snapshot).toMatchObject({ version: 1, isAutomatic: true, hasWorked: true });
  expect(snapshot.rows.map(({ name }) => name).toSorted()).toEqual(saved);
  expect([cluster.images, cluster.saved.join().includes("v2")]).toEqual(["v2 web", false]);
  const job = present(cluster.state.jobs.get("j"), "it runs");
  const scope = restoreScope(cluster.state, job, snapshot, []);
  expect(scope).toMatchObject({ lacking: [{ name: lacking }] });
});

test("a release is called off if the rest of its data cannot be saved either", () => {
  const other = web("web", { volumes: [named("up")], ...pinnedTo("b") });
  const cluster = new DiskCluster(v("v1"), other);
  cluster.answers.set("prepare b", fault("invalid", "The node does not run as root", ""));
  cluster.answers.set("keep a", FULL);
  expect([cluster.deploy(v("v2"), other).images, cluster.data()]).toEqual(["v1 web", "v1"]);
});

test("a snapshot fails on all nodes if it fails on one, and leaves nothing", () => {
  const other = web("web", { volumes: [named("up")], ...pinnedTo("b") });
  const cluster = new DiskCluster(v("v1"), other);
  cluster.answers.set("keep b", FULL);
  expect([cluster.deploy(v("v2"), other).images, cluster.saved]).toEqual(["v1 web", []]);
  expect([cluster.state.keptData.size, cluster.open]).toEqual([0, []]);
});

test("a node that was down before the update does not hold it for ever", () => {
  const other = web("web", { volumes: [named("up")], ...pinnedTo("b") });
  const cluster = new DiskCluster(v("v1"), other);
  cluster.liveness("b", "down");
  cluster.deploy(v("v2"), other).skip(SNAPSHOT_MS.preparation).run();
  expect([cluster.images, cluster.open]).toEqual(["v1", []]);
});

test.each([
  ["stays down", {}],
  ["comes and goes", {}],
  ["stays down", REQUIRED],
])("a stopped database waits only briefly for another node that %s: %j", (how, keys) => {
  const other = web("web", { volumes: [named("up")], ...pinnedTo("b") });
  const cluster = new DiskCluster(v("v1", keys), other);
  cluster.answers.set("keep b", null);
  cluster.put("j", v("v2", keys), other);
  expect(cluster.run(1).images).toBe("web");
  for (let ms = 0; ms <= SNAPSHOT_MS.capture; ms += 5_000) {
    cluster.liveness("b", how === "stays down" || ms % 10_000 === 0 ? "down" : "ready");
    cluster.run(5);
  }
  expect(cluster.images).toContain("v1");
});

test("a snapshot outlasts a reboot of the database's own node", () => {
  const cluster = new DiskCluster(v("v1"));
  cluster.answers.set("keep", null);
  cluster.put("j", v("v2"));
  cluster.run(1).liveness("a", "down");
  cluster.skip(120_000).liveness("a", "ready");
  cluster.run(5).answers.clear();
  expect([cluster.run().images, cluster.saved]).toEqual(["v2", ["v1"]]);
});

test("a job keeps two automatic snapshots for a week, and its manual ones for ever", () => {
  const cluster = new DiskCluster(v("v1"));
  cluster.snapshot();
  for (const image of ["v2", "v3", "v4"]) cluster.deploy(v(image));
  expect(cluster.saved).toEqual(["v1 v2 v3", "v1 v2", "v1"]);
  expect(cluster.skip(AUTOMATIC.ageMs - 100_000).saved).toHaveLength(3);
  expect(cluster.skip(100_000).saved).toEqual(["v1"]);
});

test.each([
  ["age", (cluster: DiskCluster) => cluster.skip(2 * AUTOMATIC.ageMs)],
  ["a full disk", (cluster: DiskCluster) => cluster.see({ mark: 1_000 }, { isCramped: true })],
])("only the last good snapshot of failing services outlasts %s", (_what, press) => {
  const cluster = new DiskCluster(v("v1")).deploy(v("v2"));
  for (const image of ["spoils", "v3", "spoils", "v4"]) cluster.deploy(v(image));
  press(cluster.endDeployment());
  expect(cluster.run().saved).toEqual(["v1 v2"]);
});

test("on a full disk, the idle capture goes first, and then the oldest automatic snapshot", () => {
  const copies = setting({ copies: 1, everyMs: 3_600_000 });
  const cluster = new DiskCluster(v("v1", copies));
  cluster.snapshot();
  cluster.deploy(v("v2", copies)).deploy(v("v3", copies)).endDeployment().skip(3_600_000);
  const [ids, since] = [cluster.snapshots.map(({ id }) => id), cluster.log.length];
  cluster.see({ mark: 1_000 }, { isCramped: true });
  const deletions = cluster
    .run()
    .log.slice(since)
    .flatMap(({ command }) =>
      command.kind === "snapshot-remove"
        ? command.id
        : command.kind === "data-prune"
          ? "capture"
          : [],
    );
  expect([deletions, cluster.saved]).toEqual([["capture", ids[1], ids[0]], ["v1"]]);
});

test.each([
  ["it would fit then", "v2", 100, []],
  ["it would not fit even then", "v2", 101, ["v1"]],
  ["the services fail", "spoils", 100, ["v1"]],
])(
  "an earlier snapshot makes room only for one that is as good: %s",
  (_what, image, lackingBytes, saved) => {
    const cluster = new DiskCluster(v("v1")).deploy(v(image));
    cluster.answers.set("prepare", { ...FULL, details: { lackingBytes } });
    expect(cluster.deploy(v("v3")).saved).toEqual(saved);
    expect(cluster.trace).not.toContain("start db v3");
  },
);

test("a snapshot by hand leaves replicated services alone", () => {
  const replicas = withOwnData(web("web", { replicas: 2, volumes: [named("own")] }));
  const cluster = new DiskCluster(v("v1"), replicas);
  cluster.snapshot();
  expect(cluster.snapshots).toMatchObject([{ rows: [{ name: "j_db" }], isAutomatic: false }]);
  expect(cluster.trace).toEqual(["prepare a", "keep a"]);
  const refusal = new DiskCluster(replicas).apply({ kind: "snapshot-create", job: "j" });
  expect(refusal).toMatchObject({ fault: { code: "not-found" } });
});

test("an update right after a request by hand waits for that snapshot", () => {
  const cluster = new DiskCluster(v("v1"));
  cluster.apply({ kind: "snapshot-create", job: "j" });
  expect([cluster.deploy(v("v2")).images, cluster.saved]).toEqual(["v2", ["v1"]]);
});

test.each(["precopy", "capture"] as const)(
  "a move during the %s of a snapshot loses nothing",
  (phase) => {
    const cluster = new DiskCluster(v("v1"));
    cluster.put("j", v("v2"));
    cluster.run(5, phase);
    const request = { kind: "move", volume: "j_db", slot: 1, node: idOf("b"), paths: [] } as const;
    cluster.apply({ kind: "data-request", request, isScheduled: false });
    expect([cluster.run(60).images, cluster.saved, cluster.open]).toEqual(["v2", ["v1"], []]);
    expect([cluster.task("j", "db", 1).node, cluster.data()]).toEqual([idOf("b"), "v1 v2"]);
  },
);

const PAUSES = { update: { failureAction: "pause" } } as const;

function after(cluster: DiskCluster, kind: "job-stop" | "job-remove"): DiskCluster {
  const outcome = cluster.apply(
    kind === "job-stop" ? { kind, job: "j", service: null } : { kind, job: "j", force: true },
  );
  expect(outcome.kind).toBe("done");
  return cluster.run();
}

test.each([
  ["v1", []],
  ["spoils", ["v1"]],
])("a job that is removed and run again with %s has the snapshots %j", (image, saved) => {
  const cluster = after(new DiskCluster(v("v1")), "job-remove").deploy(v(image));
  expect([cluster.saved, cluster.snapshots.every((each) => each.hasWorked)]).toEqual([saved, true]);
});

test("a new job does not start without the snapshot that it requires", () => {
  const cluster = after(new DiskCluster(v("v1")), "job-remove");
  cluster.answers.set("prepare", FULL);
  expect(cluster.deploy(v("spoils", REQUIRED)).data()).toBe("v1");
});

test("a rollback goes on without the snapshot that the file requires", () => {
  const cluster = new DiskCluster(v("v1", REQUIRED)).deploy(v("bad", { ...REQUIRED, ...PAUSES }));
  cluster.answers.set("prepare", null);
  cluster.apply({ kind: "job-rollback", job: "j", to: null, ifVersion: null });
  expect(cluster.run(SNAPSHOT_MS.capture / 1000 + 10).images).toBe("v1");
});

test.each(["job-stop", "job-remove"] as const)(
  "the data from before a failed upgrade outlasts a full disk, old age and a %s",
  (kind) => {
    const cluster = new DiskCluster(v("v1")).deploy(v("v2"));
    if (kind === "job-stop") after(cluster, kind);
    cluster.deploy(v("spoils", PAUSES)).deploy(v("v3", PAUSES)).deploy(v("v4", PAUSES));
    cluster.endDeployment().see({ mark: 99 }, { isCramped: true });
    if (kind === "job-remove") after(cluster, kind);
    expect(cluster.run().skip(2 * AUTOMATIC.ageMs).saved).toContain("v1 v2");
  },
);

test("the retry of a failed step does not delete the snapshot from before it", () => {
  const cluster = new DiskCluster(...app("v1")).deploy(...app("bad"));
  const before = cluster.snapshots;
  cluster.answers.set("prepare", fault("too-large", "", "", { lackingBytes: 1 }));
  expect([before.length, cluster.deploy(...app("v2")).snapshots]).toEqual([1, before]);
});

test("a plain rollback and later fixes do not push out the data from before a bad release", () => {
  const cluster = new DiskCluster(v("v1"));
  for (const image of ["v2", "v1", "v3", "v4"]) cluster.deploy(v(image));
  expect(cluster.saved).toEqual(["v1 v2 v3", "v1 v2", "v1"]);
});

const LACKS_A_BYTE = { ...FULL, details: { lackingBytes: 1 } };

test.each<[string, (cluster: DiskCluster) => unknown]>([
  [
    "a rollback",
    (cluster) => cluster.apply({ kind: "job-rollback", job: "j", to: null, ifVersion: null }),
  ],
  ["the earlier file", (cluster) => cluster.deploy(v("v1"))],
  ["the earlier file and a fix", (cluster) => cluster.deploy(v("v1")).deploy(v("v3"))],
])("the data from before a release makes no room for %s", (_what, goBack) => {
  const cluster = new DiskCluster(v("v1")).deploy(v("v2"));
  cluster.answers.set("prepare", LACKS_A_BYTE);
  goBack(cluster);
  expect(cluster.run().saved).toEqual(["v1"]);
});

test("a snapshot gives way to a full disk only when its deployment has ended", () => {
  const cluster = new DiskCluster(...app("v1"));
  cluster.put("j", ...app("v2"));
  cluster.run().see({ mark: 1_000 }, { isCramped: true });
  expect(cluster.run().saved).toEqual(["db"]);
  expect(cluster.endDeployment().run().saved).toEqual([]);
});

test("snapshots stay unless all of them together can end the shortage", () => {
  const cluster = new DiskCluster(v("v1")).deploy(v("v2")).deploy(v("v3")).endDeployment();
  const leftAt = (shortageBytes: number): number => {
    cluster.see({ mark: 1_000 }, { isCramped: true, shortageBytes });
    return cluster.run().saved.length;
  };
  expect([201, 200, 100].map(leftAt)).toEqual([2, 1, 0]);
});

test.each<[string, (cluster: DiskCluster) => unknown]>([
  ["the disk of a was almost full", (cluster) => cluster.see({ mark: 99 }, { isCramped: true })],
  ["automatic snapshots expire after 7 days", (cluster) => cluster.skip(AUTOMATIC.ageMs)],
  [
    "a job keeps its last 2 automatic snapshots",
    (cluster) => cluster.deploy(v("v3")).deploy(v("v4")),
  ],
  [
    "a newer snapshot needed its room",
    (cluster) => {
      cluster.answers.set("prepare", LACKS_A_BYTE);
      cluster.deploy(v("v3"));
    },
  ],
])("the event and the undo say that a snapshot had to go, because %s", (cause, press) => {
  const cluster = new DiskCluster(v("v1")).deploy(v("v2")).endDeployment();
  const id = cluster.snapshots[0]?.id ?? 0;
  press(cluster);
  const messages = cluster.run().events.map(({ message }) => message);
  expect(messages).toContain(`snapshot ${id} was deleted, because ${cause}`);
  for (const choice of [
    { snapshot: id, to: null },
    { snapshot: null, to: 1 },
  ])
    expect(
      restorePlan(cluster.state, { kind: "snapshot-plan", job: "j", shared: [], ...choice }),
    ).toMatchObject({ fault: { hint: expect.stringContaining(`was deleted, because ${cause}.`) } });
});

test("a snapshot gives way to a copy only after an hour", () => {
  const copies = setting({ copies: 1, everyMs: 10_000 });
  const cluster = new DiskCluster(v("v1", copies));
  cluster.answers.set("capture", LACKS_A_BYTE);
  expect(cluster.deploy(v("v2", copies)).endDeployment().skip(3_000_000).saved).toEqual(["v1"]);
  expect(cluster.skip(600_000).saved).toEqual([]);
});

test.each<[string, (cluster: DiskCluster) => DiskCluster]>([
  ["a second run", (cluster) => cluster.deploy(v("spoils", REQUIRED))],
  ["a removal and a run", (cluster) => after(cluster, "job-remove").deploy(v("spoils", REQUIRED))],
  [
    "a start",
    (cluster) => {
      cluster.apply({ kind: "job-start", job: "j", service: null });
      return cluster.run();
    },
  ],
])("%s does not get a new job past its required snapshot", (_what, retry) => {
  const cluster = after(new DiskCluster(v("v1")), "job-remove");
  cluster.answers.set("prepare", FULL);
  expect(retry(cluster.deploy(v("spoils", REQUIRED))).data()).toBe("v1");
  cluster.answers.clear();
  expect([retry(cluster).data(), cluster.saved]).toEqual(["v1 spoils", ["v1"]]);
});

test.each([
  ["v1", "v1"],
  ["v2", "v1 v2"],
])("a job that returns as %s does not fail for the snapshot of its removed self", (image, data) => {
  const cluster = new DiskCluster(v("v1"));
  cluster.answers.set("prepare", null);
  cluster.deploy(v("v2")).apply({ kind: "job-remove", job: "j", force: true });
  for (const task of cluster.live("j")) cluster.report(task, "stopped");
  cluster.pass();
  const operation = present(cluster.open[0], "the snapshot is still open");
  const verdict = verdictOn(cluster.state, operation, cluster.now);
  expect(verdict).toMatchObject({ failure: JOB_REMOVED });
  // The manager has proposed that failure, but the new job is logged first.
  cluster.apply({ ...jobPut("j", v(image)), caller: idOf("a") });
  const { id, phase, targets } = operation;
  cluster.apply({ kind: "data-step", operation: id, phase, targets, failure: JOB_REMOVED });
  cluster.answers.clear();
  expect(cluster.run().state.deploymentOf("j")?.end).toBeNull();
  expect([cluster.images, cluster.data()]).toEqual([image, data]);
  expect(cluster.saved).toEqual(["v1"]);
});

test("an automatic recovery does not wait for a snapshot on the dead node", () => {
  const recover = { afterMs: 70_000, maxAgeMs: 200_000 };
  const keys = {
    ...setting({ copies: 1, everyMs: 10_000, recover }),
    partition: "at-most-one",
  } as const;
  const cluster = new DiskCluster(v("v1", keys));
  cluster.answers.set("prepare", null);
  cluster.deploy(v("v2", keys)).liveness("a", "down");
  expect(cluster.skip(80_000).run().state.volumes.get("j_db.1")?.nodeName).not.toBe("a");
});

test.each([{ isMountPoint: true }, { folder: ON_NETWORK }] as const)(
  "a snapshot leaves out data that no restore could replace: %j",
  (sight) => {
    const other = web("web", bind({ relative: "./up" }));
    const cluster = new DiskCluster(v("v1"), other);
    cluster.see(sight, {}, "j:/srv/up.1");
    expect(cluster.deploy(v("v2"), other).snapshots).toMatchObject([{ rows: [{ name: "j_db" }] }]);
  },
);

test("no bare prune takes the snapshots of a removed job", () => {
  const { state, snapshots } = after(new DiskCluster(v("v1")).deploy(v("spoils")), "job-remove");
  expect(snapshots.flatMap(({ rows }) => rows.map((row) => isLastResort(state, row)))).toEqual([
    true,
  ]);
});

test.each([
  ["a database", (image: string) => [v(image, REQUIRED)], "v1"],
  ["a step that shares its image", (image: string) => app(image, REQUIRED), "db"],
])("a removal during a snapshot does not get %s past it", (_what, job, saved) => {
  const cluster = new DiskCluster(...job("v1"));
  cluster.answers.set("prepare", null);
  after(cluster.deploy(...job("v2")), "job-remove").answers.clear();
  expect(cluster.deploy(...job("v2")).saved).toEqual([saved]);
});

test("a service that is down behind a step waits only briefly for another node", () => {
  const other = serviceSpec("up", { image: "up", volumes: [named("up")], ...pinnedTo("b") });
  const cluster = after(new DiskCluster(...app("v1"), other), "job-remove");
  cluster.liveness("b", "down");
  cluster.apply({ ...jobPut("j", ...app("v2"), other), ...SWARM });
  expect(cluster.run(40).images).toBe("db v2");
});

test.each(["v2 back back", "v2 v3 back"])(
  "no rollback starts a release that never got its required snapshot: %s",
  (story) => {
    const cluster = new DiskCluster(v("v1", REQUIRED));
    cluster.answers.set("prepare", null);
    for (const word of story.split(" "))
      if (word !== "back") cluster.deploy(v(word, REQUIRED));
      else cluster.apply({ kind: "job-rollback", job: "j", to: null, ifVersion: null });
    expect([cluster.run(60).images, cluster.data()]).toEqual(["v1", "v1"]);
  },
);

const on = (service: string) =>
  ({ dependsOn: [{ service, condition: "started", isRequired: true, restarts: false }] }) as const;

test.each([
  ["v4 v5", {}],
  ["v3 spoils v3", PAUSES],
])("the last snapshot of a running database stays while its client fails: %s", (fixes, keys) => {
  const cluster = new DiskCluster(v("v1"));
  for (const image of `v1 v2 v3 spoils ${fixes}`.split(" "))
    cluster
      .deploy(v(image, keys), web("bad", { ...on("db"), environment: { image } }))
      .endDeployment();
  expect(cluster.saved).toContain("v1 v2 v3");
});

test.each([
  ["empty", { folder: "new", isEmpty: true }],
  ["unmounted", { folder: "new", mount: "/" }],
])("the snapshot of data that is %s outlasts its age", (_what, sight) => {
  const cluster = new DiskCluster(v("v1")).deploy(v("v2")).endDeployment();
  cluster.skip(AUTOMATIC.ageMs - 600_000).see(sight);
  expect(cluster.skip(700_000).saved).toEqual(["v1"]);
});

test.each([{}, setting({ copies: 1, everyMs: 3_600_000 })])(
  "the snapshot from before a branch stays until that is accepted: %j",
  (keys) => {
    const cluster = new DiskCluster(v("v1", keys)).deploy(v("v2", keys)).endDeployment();
    cluster.see({ folder: "new", mark: 99 });
    for (const image of ["v3", "v4"]) cluster.deploy(v(image, keys)).endDeployment();
    cluster.see({ folder: "new", mark: 999 }, { isCramped: true });
    expect(cluster.run().skip(2 * AUTOMATIC.ageMs).saved).toEqual(["v1"]);
    cluster.apply({ kind: "data-accept", volume: "j_db", slot: 1 });
    expect(cluster.run().saved).toEqual([]);
  },
);

test("the snapshots from before the first and the last of several branches stay", () => {
  const cluster = new DiskCluster(v("v1")).deploy(v("v2")).endDeployment();
  const branch = (image: string): void => {
    cluster.see({ folder: `before ${image}`, mark: 99 });
    cluster.run().deploy(v(image)).endDeployment();
  };
  for (const image of ["v3", "v4", "v5"]) branch(image);
  expect(cluster.skip(2 * AUTOMATIC.ageMs).saved).toEqual(["v1 v2 v3", "v1"]);
  cluster.apply({ kind: "data-accept", volume: "j_db", slot: 1 });
  cluster.run().deploy(v("v6")).endDeployment();
  branch("v7");
  expect(cluster.skip(2 * AUTOMATIC.ageMs).saved).toEqual(["v1 v2 v3 v4 v5"]);
});

test("a task is released although its snapshot was forgotten while it had no node", () => {
  const cluster = new DiskCluster(v("v1"));
  cluster.put("k", serviceSpec("x", { volumes: [named("x")], ...pinnedTo("b") }));
  cluster.run().liveness("a", "down");
  cluster.run().apply({ ...jobPut("j", v("v2")), ...SWARM });
  cluster
    .run()
    .skip(400_000)
    .run()
    .skip(8 * 86_400_000);
  expect(cluster.apply({ kind: "snapshot-create", job: "k" }).kind).toBe("done");
  cluster.run().liveness("a", "ready");
  expect(cluster.run(60).images).toBe("v2");
});

test("an update gives the manual snapshot that it shares the usual time", () => {
  const cluster = new DiskCluster(v("v1"));
  cluster.answers.set("prepare", null);
  cluster.apply({ kind: "snapshot-create", job: "j" });
  expect(cluster.run(1).skip(3_600_000).deploy(v("v2")).images).toBe("v1");
  expect(cluster.open).toHaveLength(1);
  expect(cluster.skip(SNAPSHOT_MS.preparation).run().open).toEqual([]);
});

const up = (image: string, snapshot: false | "required") =>
  web(image, { volumes: [named("up")], ...setting({ snapshot }) });

test.each([
  [["web"], true],
  [["web", "db"], false],
])("a snapshot stays required until all its services are rolled back: %j", (names, isOpen) => {
  const cluster = new DiskCluster(v("v1", REQUIRED), up("v1", "required"));
  cluster.answers.set("prepare", null);
  cluster.deploy(v("v2", REQUIRED), up("v2", "required"));
  for (const service of names) {
    const ifIndex = cluster.state.serviceRecord("j", service)?.modifiedIndex ?? 0;
    expect(cluster.apply({ kind: "service-rollback", job: "j", service, ifIndex }).kind).toBe(
      "done",
    );
  }
  expect([cluster.run(90).data(), cluster.images, cluster.open.length > 0]).toEqual([
    "v1",
    "v1 v1",
    isOpen,
  ]);
});

test("a second update that requires more data gets all of it into the snapshot", () => {
  const cluster = new DiskCluster(v("v1"), up("v1", false));
  cluster.answers.set("prepare", null);
  cluster.deploy(v("v2"), up("v1", false)).deploy(v("v3"), up("v3", "required")).answers.clear();
  expect([cluster.run().images, cluster.saved]).toEqual(["v3 v3", ["v1 + v1"]]);
  expect(cluster.snapshots).toMatchObject([{ version: 1, hasWorked: true, isComplete: true }]);
});

const flyway = (V: string) => [
  v("db"),
  serviceSpec("step", { image: "flyway", environment: { V }, ...NEVER, ...on("db") }),
  web("web", AFTER_STEP),
];

test.each([
  ["1", []],
  ["2", ["db"]],
])(
  "after a removal, a step with the same image and the variable %s gets the snapshots %j",
  (next, saved) => {
    const cluster = after(new DiskCluster(...flyway("1")), "job-remove");
    expect(cluster.deploy(...flyway(next)).saved).toEqual(saved);
  },
);

test("a job that could not go back does not start without the snapshot that it requires", () => {
  const cluster = new DiskCluster(v("v1", REQUIRED), web("web", { type: "system" }));
  cluster.apply({ kind: "job-stop", job: "j", service: "web" });
  cluster.answers.set("prepare", FULL);
  // A running service cannot return to another mode.
  cluster.run().deploy(v("v2", REQUIRED), web("web"));
  expect(cluster.state.jobs.get("j")?.stopped).toEqual(["db", "web"]);
  const start = () => {
    cluster.apply({ kind: "job-start", job: "j", service: null });
    return cluster.run().data();
  };
  expect(start()).toBe("v1");
  cluster.answers.clear();
  expect([start(), cluster.saved]).toEqual(["v1 v2", ["v1"]]);
});

const gated = (gate: string, image: string) => [
  serviceSpec("gate", { image: gate, ...PAUSES }),
  v(image, { ...REQUIRED, ...on("gate") }),
];

function heldBack(): DiskCluster {
  const cluster = new DiskCluster(...gated("g1", "v1")).deploy(...gated("bad", "v2"));
  const { index } = present(cluster.state.deploymentOf("j"), "the job was deployed");
  const jobIndex = present(cluster.state.jobs.get("j"), "the job exists").modifiedIndex;
  const failure = { code: "update-paused", cause: "", task: null } as const;
  cluster.apply({ kind: "deployment-end", job: "j", index, jobIndex, failure });
  return cluster.run().skip(86_400_000);
}

test("a writer that a failed release has held back gets a new snapshot, to which a rollback returns", () => {
  const cluster = heldBack();
  const { now } = cluster;
  const { state } = cluster.deploy(...gated("g2", "v2"));
  const job = present(state.jobs.get("j"), "the job exists");
  const undo = rollbackSnapshot(state, job, state.versionsOf("j"), undefined);
  expect([cluster.data(), undo?.version]).toEqual(["v1 v2", 1]);
  expect(undo?.atMs).toBeGreaterThanOrEqual(now);
  expect(undo && releasesSince(state.versionsOf("j"), undo)).toBe(1);
});

test.each([false, true])(
  "a writer that was held back still requires its snapshot; removed: %s",
  (isRemoved) => {
    const cluster = heldBack();
    if (isRemoved) after(cluster, "job-remove");
    cluster.answers.set("prepare", FULL);
    expect(cluster.deploy(...gated("g2", "v2")).data()).toBe("v1");
  },
);

test("the snapshot of a release leaves out data that the job only reads", () => {
  const [films] = bind({ relative: "./up", readOnly: true }).volumes;
  const volumes = [named("db"), present(films, "it has a mount")];
  const cluster = new DiskCluster(v("1", { volumes }));
  expect(cluster.state.volumes.size).toBe(2);
  cluster.put("j", v("2", { volumes }));
  const operations = [...cluster.state.dataOperations.values()];
  expect(operations.flatMap((each) => each.volumes.map(({ name }) => name))).toEqual(["j_db"]);
});

test.each([
  [
    "a rollback",
    (cluster: DiskCluster) =>
      cluster.apply({ kind: "job-rollback", job: "j", to: 1, ifVersion: null }),
  ],
  ["a fix", (cluster: DiskCluster) => cluster.put("j", ...app("v3"))],
  ["a user", (cluster: DiskCluster) => cluster.snapshot()],
])("the snapshot that %s takes of a version whose routes fail has not worked", (_who, take) => {
  const cluster = new DiskCluster(...app("v1")).endDeployment().deploy(...app("v2"));
  failRoutes(cluster);
  take(cluster.run(30));
  expect(listSnapshots(cluster.run().state, "j")).toMatchObject({
    body: [
      { version: 2, hasWorked: false },
      { version: 1, hasWorked: true },
    ],
  });
});

test("an undo keeps the writes of a version whose routes failed only at first", () => {
  const cluster = new DiskCluster(...app("v1")).endDeployment().deploy(...app("v2"));
  failRoutes(cluster);
  failRoutes(cluster.run(600).deploy(...app("v3")));
  cluster.run(30).apply({ kind: "job-rollback", job: "j", to: 2, ifVersion: null });
  const { state } = cluster.run(30);
  const job = present(state.jobs.get("j"), "it exists");
  expect(rollbackSnapshot(state, job, state.versionsOf("j"), undefined)?.version).toBe(2);
});

test.each<[string, (cluster: DiskCluster) => DiskCluster]>([
  [
    "a cramped disk",
    (cluster) => (
      cluster.see({ mark: 1_000 }, { isCramped: true, shortageBytes: 1 }),
      cluster.run()
    ),
  ],
  ["its age", (cluster) => cluster.skip(AUTOMATIC.ageMs + 1_000)],
  [
    "a newer snapshot",
    (cluster) => {
      cluster.answers.set("prepare", { ...FULL, details: { lackingBytes: 1 } });
      return cluster.deploy(...app("v4")).run();
    },
  ],
])("after two releases whose routes fail, the last good snapshot outlasts %s", (_what, press) => {
  const cluster = new DiskCluster(...app("v1")).endDeployment();
  for (const image of ["v2", "v3"]) failRoutes(cluster.run(30).deploy(...app(image)));
  expect(press(cluster.run(30)).snapshots.map(({ version }) => version)).toContain(1);
});

function failRoutes(cluster: DiskCluster): void {
  const { index } = present(cluster.state.deploymentOf("j"), "it is open");
  const jobIndex = present(cluster.state.jobs.get("j"), "it exists").modifiedIndex;
  const failure = { code: "not-served", routeCode: "route-errors", cause: "", task: null } as const;
  cluster.apply({ kind: "deployment-end", job: "j", index, jobIndex, failure });
}
