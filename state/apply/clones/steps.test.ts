import { expect, test } from "vitest";
import { Prng } from "../../../lib/prng.ts";
import { endpointRow } from "../../../node/core/overlay/state-rows.ts";
import { proofView } from "../../../node/core/views/data/clones.ts";
import { volumeKey } from "../../tasks/volume.ts";
import { snapshotSource } from "../../../scheduler/data/clone-plan.ts";
import { every } from "../../../test/fixtures/calendar.ts";
import { CloneScene, cloneCreate, VERIFICATION } from "../../../test/fixtures/clone-scenes.ts";
import { idOf, jobPut, serviceSpec } from "../../../test/fixtures/cluster.ts";
import { database, FULL } from "../../../test/fixtures/data-scenes.ts";
import { NEVER } from "../../../test/fixtures/scenes.ts";
import { tokenCreate, withToken } from "../../../test/fixtures/tokens.ts";
import { dueVerification, earlyFault } from "../../clones/proofs.ts";
import { isDenied } from "../../data/clones.ts";
import { ordersOf } from "../../data/orders.ts";
import { snapshotsOf } from "../../job-snapshots/snapshots.ts";
import { VOLUME } from "../../../test/fixtures/maintenance.ts";
import { coversJob } from "../../tokens.ts";
import { present } from "../../../lib/assert.ts";
import { cloneVerdict } from "../../clones/verdict.ts";

const PORT = { container: 80, host: 8080, protocol: "tcp" } as const;
const WISH = {
  entrypoint: null,
  command: null,
  environment: {},
  workingDir: null,
  user: null,
  hasTerminal: false,
};
const site = () => [database(undefined, { ports: [PORT] })];
const started = () => new CloneScene().startOnB(...site());

function endCheck(scene: CloneScene, failure: typeof FULL | null) {
  const { index } = scene.reach("check", VERIFICATION);
  scene.write({ kind: "clone-remove", job: VERIFICATION, check: { index, failure } });
  return scene.reach("gone", VERIFICATION);
}

test("a clone starts with the original's data, and leaves no snapshot", () => {
  const scene = started();
  const before = scene.runs();
  scene.reports.set("stage", {});
  scene.begin().reach("data");
  scene.world.pass(5_000);
  expect(ordersOf(scene.state, idOf("b"))).toMatchObject([
    { parts: [{ name: "k_files" }], origins: [{ part: { name: "j_files" } }], takesOrigins: true },
  ]);
  expect(scene.runs("k")).toEqual([]);
  scene.reports.clear();
  expect(scene.reach()).toMatchObject({ phase: "done", failure: null });
  scene.world.pass(10_000);
  expect([scene.traces(), scene.runs("k").length]).toEqual([["k", "k_files"], 1]);
  expect([scene.runs(), snapshotsOf(scene.state, "j"), scene.problems]).toEqual([before, [], []]);
});

test("a snapshot that a user has taken, or that an update shares, is only read", () => {
  const scene = started();
  scene.reports.set("capture", {});
  scene.begin().reach("snapshot");
  scene.write(jobPut("j", database(undefined, { ports: [PORT], image: "next" })));
  scene.reports.clear();
  expect(scene.reach().phase).toBe("done");
  const [{ id } = { id: 0 }] = snapshotsOf(scene.state, "j");
  const source = snapshotSource(scene.state, "j", id);
  expect(source).toMatchObject({ version: 1 });
  scene.begin({ name: "l" }, "code" in source ? undefined : source).reach("done", "l");
  const taking = [...scene.state.dataOperations.values()].filter((each) => each.takesOrigins);
  expect([taking, snapshotsOf(scene.state, "j").length]).toEqual([[], 1]);
  expect(scene.state.jobs.get("l")?.spec.services[0]?.image).toBe(database().image);
});

test.each(["capture", "stage"] as const)("a failed %s leaves nothing of the clone", (order) => {
  const scene = started();
  const before = scene.runs();
  scene.reports.set(order, { result: { failure: FULL } });
  expect(scene.begin().reach()).toMatchObject({ phase: "gone", failure: FULL });
  expect([scene.traces(), scene.runs(), snapshotsOf(scene.state, "j")]).toEqual([[], before, []]);
  scene.reports.clear();
  expect(scene.begin().reach().phase).toBe("done");
});

test.each(["capture", "stage", "install"] as const)("a removal during %s cancels it", (order) => {
  const scene = started();
  scene.reports.set(order, {});
  scene.begin().world.pass(10_000);
  expect(() => scene.write({ kind: "job-start", job: "k", service: null })).toThrow(
    "gets the data",
  );
  scene.write({ kind: "job-remove", job: "k", force: true });
  scene.world.pass(5_000);
  expect([scene.reach().phase, scene.traces(), scene.traces("j")]).toEqual([
    "gone",
    [],
    ["j", "j_files"],
  ]);
});

test.each(Array.from({ length: 12 }, (_, seed) => seed))(
  "with a death at any moment, it is complete or leaves nothing (seed %i)",
  (seed) => {
    const [prng, scene] = [new Prng(seed), new CloneScene("bc", true).startOnB(...site())];
    const purpose = (["clone", "verify", "rename"] as const)[seed % 3];
    const name = purpose === "verify" ? VERIFICATION : "k";
    if (purpose === "verify") scene.addTarget().beginVerification();
    else scene.begin({ purpose: purpose ?? "clone" });
    scene.world.pass(prng.below(7) * 100);
    const victim = seed % 2 === 0 ? scene.manager.id : (scene.clone(name).data[0]?.node ?? "");
    scene.lose(victim.slice(3));
    scene.revive(victim.slice(3));
    const { phase } = purpose === "verify" ? endCheck(scene, null) : scene.reach();
    scene.world.pass(60_000);
    expect(scene.traces(name)).toEqual(phase === "done" ? ["k", "k_files"] : []);
    const serving =
      purpose === "rename" && phase === "done" ? [0, 1] : [1, Number(phase === "done")];
    expect([scene.runs().length, scene.runs(name).length]).toEqual(serving);
    expect(scene.traces("j")).toEqual(["j", "j_files"]);
  },
);

test("each version of a clone is isolated, also after the job was removed", () => {
  const scene = started();
  scene.begin().reach();
  const ports = () => scene.state.jobs.get("k")?.spec.services.flatMap((each) => each.ports);
  scene.write(jobPut("k", ...site(), serviceSpec("web")));
  expect(ports()).toEqual([]);
  const escaping = serviceSpec("web", { options: { networkMode: "host" } });
  expect(() => scene.write(jobPut("k", escaping))).toThrow("web: network_mode host");
  scene.write({ kind: "job-remove", job: "k", force: true });
  scene.world.pass(20_000);
  scene.write(jobPut("k", ...site()));
  expect([ports(), isDenied(scene.state, "k", "outbound")]).toEqual([[], true]);
  scene.write({ kind: "clone-remove", job: "k" });
  expect([scene.reach().phase, scene.traces()]).toEqual(["gone", []]);
  expect(isDenied(scene.state, "k", "outbound")).toBe(false);
});

test("connections, schedules and backups are off until they are allowed", () => {
  const cron = serviceSpec("cron", { ...NEVER, type: "batch", schedule: every(5) });
  const scene = new CloneScene().startOnB(database({ copies: 1 }), cron).addTarget();
  scene.begin().reach();
  const seen = () => {
    scene.world.pass(30_000);
    const { state } = scene;
    const task = state.tasksOfSlot("k", "db", 1).at(-1);
    const runs = state.timetable("k", "cron")?.runs.length ?? 0;
    const isSaved = state.volumes.get("k_files.1")?.backups !== undefined;
    return [endpointRow(task, state)?.isIsolated, runs > 0, isSaved, scene.traces().length];
  };
  expect(seen()).toEqual([true, false, false, 2]);
  const permissions = ["outbound", "schedules", "backups"] as const;
  scene.write({ kind: "clone-allow", job: "k", permissions, isAllowed: true });
  expect(seen()).toEqual([undefined, true, true, 3]);
  scene.write({ kind: "clone-allow", job: "k", permissions, isAllowed: false });
  expect([seen()[0], scene.state.timetable("k", "cron")?.nextDateMs]).toEqual([true, null]);
});

test("only the tasks of a clone are checked for sockets", () => {
  const scene = started();
  scene.begin().reach();
  scene.world.pass(10_000);
  const { assignments } = scene.machine("b").node.worker;
  const marks = assignments.map(({ container }) => `${container.job} ${container.isOfClone}`);
  expect(new Set(marks)).toEqual(new Set(["j undefined", "k true"]));
});

test("a clone takes no name or data that exists", () => {
  const scene = started();
  scene.write(jobPut("k", database()));
  scene.world.pass(10_000);
  expect(() => scene.begin()).toThrow('already a job "k"');
  scene.write({ kind: "job-remove", job: "k", force: true });
  scene.world.pass(20_000);
  expect(() => scene.begin()).toThrow("would need k_files");
  expect(() => scene.write({ kind: "clone-remove", job: "j" })).toThrow("is no clone");
});

const mounting = (changes: object) => database(undefined, { volumes: [{ ...VOLUME, ...changes }] });

test("no later version takes another job's volume, and no removal deletes one in use", () => {
  const scene = started();
  scene.begin().reach();
  scene.write(jobPut("o", mounting({ engineName: "k_more" })));
  expect(() => scene.write(jobPut("k", mounting({ name: "more" })))).toThrow("would need k_more");
  scene.write(jobPut("p", mounting({ engineName: "k_files", isExternal: true })));
  expect(() => scene.write({ kind: "clone-remove", job: "k" })).toThrow('"p" uses k_files');
  const source = "/var/lib/orch-data/l/data";
  const bind = { kind: "bind", source, target: "/a", readOnly: false, shared: false } as const;
  scene.write(jobPut("q", serviceSpec("web", { volumes: [bind] })));
  expect(() => scene.begin({ name: "l" })).toThrow(`would need ${source}`);
});

test("a one-off command goes with its clone, and holds up a new name", () => {
  const scene = started();
  scene.begin().reach();
  for (const job of "jk")
    scene.write({ kind: "one-off-create", name: `${job}-run`, job, service: "db", wish: WISH });
  scene.world.pass(5_000);
  expect(() => scene.begin({ name: "l", purpose: "rename" })).toThrow("one-off command");
  scene.write({ kind: "clone-remove", job: "k" });
  expect([scene.reach().phase, [...scene.state.jobs.keys()]]).toEqual(["gone", ["j", "j-run"]]);
});

test("a verification starts a stopped database, and belongs to its original's tokens", () => {
  const scene = new CloneScene().startOnB(database(), serviceSpec("web"), serviceSpec("mail"));
  scene.addTarget();
  for (const service of ["db", "mail"]) scene.write({ kind: "job-stop", job: "j", service });
  scene.beginVerification().reach("check", VERIFICATION);
  expect(scene.state.jobs.get(VERIFICATION)?.stopped).toEqual(["mail"]);
  const covers = (pattern: string) =>
    coversJob({ jobs: [pattern] }, VERIFICATION, scene.state.jobs);
  expect([covers("j"), covers("j-*")]).toEqual([true, false]);
  expect(endCheck(scene, null).proof?.omitted).toEqual(["mail"]);
});

/** Whether the job and a volume are proven, and what the volume's proof went without. */
function proofs({ state }: CloneScene, volume = "j_files"): readonly unknown[] {
  const own = proofView(state, "j", "far", state.volumes.get(volumeKey(volume, 1)));
  return [proofView(state, "j", "far").provenAt !== null, own.provenAt !== null, own.omitted];
}

test("a proof does not cover data that is newer than its verification", () => {
  const scene = started().addTarget();
  endCheck(scene.beginVerification(), null);
  expect(proofs(scene)).toEqual([true, true, []]);
  const volumes = [{ ...VOLUME, name: "later" }];
  scene.write(jobPut("j", database(), serviceSpec("web", { volumes })));
  scene.world.pass(30_000);
  expect(proofs(scene)).toEqual([false, false, ["j_later"]]);
});

test("a proof does not cover the data of a service that it has left out", () => {
  const own = { volumes: [{ ...VOLUME, name: "vpn" }], options: { privileged: true } };
  const scene = new CloneScene().startOnB(database(), serviceSpec("vpn", own)).addTarget();
  endCheck(scene.beginVerification(), null);
  expect(proofs(scene)).toEqual([true, true, ["vpn"]]);
  expect(proofs(scene, "j_vpn")).toEqual([true, false, ["vpn"]]);
});

test("a token is not told to list the backups, which only an admin may do", () => {
  const scene = started().addTarget();
  endCheck(scene.beginVerification(), FULL);
  scene.write(tokenCreate("eye", { role: "view" }));
  const query = { kind: "conditions", job: null } as const;
  const id = scene.manager.request({ kind: "read", query, stale: false, ...withToken("eye") }, 5e3);
  scene.world.until("an answer", () => scene.manager.replies.has(id));
  const body = expect.arrayContaining([
    expect.objectContaining({ code: "backup-unproven", diagnosis: null }),
  ]);
  expect(scene.manager.answer(id)).toMatchObject({ body });
});

test.for([
  [1e9, [true, false]],
  [null, [false, false]],
] as const)(
  "with backups every %s ms, a verification waits for the first: %j",
  ([everyMs, all]) => {
    const scene = started();
    const keep = { last: 1, daily: 0, weekly: 0, monthly: 0 };
    const target = { name: "far", repository: "/far", everyMs, keep, verifyEveryMs: null };
    scene.write({ kind: "backup-target-put", target });
    const waits = [15_000, 0].map((afterMs) => {
      const { state } = scene;
      const far = present(state.backupTargets.get("far"), "it was added");
      const early = earlyFault(state, present(state.jobs.get("j"), "it runs"), far);
      scene.world.pass(afterMs);
      return early !== null;
    });
    expect(waits).toEqual(all);
  },
);

test("a verification runs on another node, one at a time, and its failure is a condition", () => {
  const scene = started().addTarget(60_000);
  const due = (laterMs = 0) => dueVerification(scene.state, scene.state.timeMs + laterMs)?.job;
  expect(due()).toBe("j");
  scene.commands.set("db", "exit 1");
  scene.beginVerification().reach("check", VERIFICATION);
  scene.world.pass(30_000);
  expect([due(), scene.problems]).toEqual([undefined, []]);
  expect(() => scene.beginVerification()).toThrow("verifies the backup of j");
  expect(endCheck(scene, FULL)).toMatchObject({ doubt: { failure: FULL } });
  expect([scene.problems, scene.traces(VERIFICATION)]).toEqual([["backup-unproven"], []]);
  expect([due(), due(60_000)]).toEqual([undefined, "j"]);
  scene.commands.clear();
  scene.beginVerification();
  expect(scene.problems).toEqual(["backup-unproven"]);
  expect(endCheck(scene, null)).toMatchObject({ proof: { dataAtMs: 1 } });
  expect(scene.problems).toEqual([]);
  scene.write({ kind: "backup-target-remove", target: "far" });
  scene.world.pass(5_000);
  expect(scene.state.clones.size).toBe(0);
});

test("a new name takes the port along, and a failure starts the old job again", () => {
  const scene = started();
  scene.reports.set("capture", { result: { failure: FULL } });
  expect(scene.begin({ purpose: "rename" }).reach().failure).toEqual(FULL);
  scene.world.pass(10_000);
  expect([scene.runs().length, scene.traces()]).toEqual([1, []]);
  scene.reports.set("capture", {});
  scene.begin({ purpose: "rename" }).reach("snapshot");
  expect(scene.runs()).toEqual([]);
  scene.reports.clear();
  scene.reach();
  scene.world.pass(10_000);
  expect([scene.runs().length, scene.runs("k").length]).toEqual([0, 1]);
  expect(scene.state.jobs.get("k")?.spec.services[0]?.ports).toEqual([PORT]);
  expect(isDenied(scene.state, "k", "outbound")).toBe(false);
});

test("the file of a renamed job does not start the old data, until its user goes back", () => {
  const scene = started();
  scene.begin({ purpose: "rename" }).reach();
  const run = () => scene.write(jobPut("j", ...site()));
  expect(run).toThrow("renamed to k");
  expect(cloneVerdict(scene.state, scene.clone(), scene.state.timeMs + 1e9).kind).toBe("wait");
  scene.write({ kind: "job-stop", job: "k", service: null });
  scene.write({ kind: "job-start", job: "j", service: null });
  expect(run).not.toThrow();
  expect(cloneVerdict(scene.state, scene.clone(), scene.state.timeMs + 1e9).kind).toBe("go");
});

test("a trial keeps its spec, and does not start what would escape", () => {
  const scene = new CloneScene();
  const { spec } = jobPut("j", ...site(), serviceSpec("vpn", { options: { privileged: true } }));
  const isolation = { of: "j", purpose: "trial", without: [], domain: null, allowed: [] } as const;
  scene.write({ kind: "job-restore", spec, stopped: [], version: 3, origin: null, isolation });
  expect(scene.state.jobs.get("j")).toMatchObject({ stopped: ["vpn"], spec });
  const start = () => scene.write({ kind: "job-start", job: "j", service: null });
  expect(start).toThrow("vpn: privileged");
  const command = {
    kind: "one-off-create",
    name: "r",
    job: "j",
    service: "vpn",
    wish: WISH,
  } as const;
  expect(() => scene.write(command)).toThrow("vpn: privileged");
  scene.write(jobPut("j", ...site()));
  const back = () => scene.write({ kind: "job-rollback", job: "j", to: 3, ifVersion: null });
  expect(back).toThrow("vpn: privileged");
  scene.write({ kind: "clone-allow", job: "j", permissions: ["outbound"], isAllowed: true });
  back();
  expect(isDenied(scene.state, "j", "schedules")).toBe(true);
});

test.each([
  [["j", "k"], ["site"], "done"],
  [["j", "k"], ["snapshots"], "refused"],
  [["j"], ["site"], "refused"],
  [["k"], ["site"], "refused"],
])("a token for %j with %j: the clone is %s", (jobs, grants, outcome) => {
  const scene = new CloneScene().startOnB(database());
  scene.write(tokenCreate("ci", { role: "deploy", jobs, grants }));
  const { state } = scene;
  const envelope = { timeMs: state.timeMs, key: null, since: null, ...withToken("ci") };
  const applied = state.copy().apply(1e6, { ...envelope, command: cloneCreate(state) });
  expect(applied.outcome.kind).toBe(outcome);
});

test.each(["a", "b", "c"])("a renamed job's loopback port stays on %s", (name) => {
  const scene = new CloneScene();
  const web = serviceSpec("web", { ports: [{ ...PORT, address: "127.0.0.1" }] });
  scene.write({ ...jobPut("j", web), caller: idOf(name) });
  scene.world.pass(10_000);
  scene.begin({ purpose: "rename" }).reach();
  scene.world.pass(10_000);
  expect(scene.state.tasksOfSlot("k", "web", 1).at(-1)?.node).toBe(idOf(name));
});
