import { expect, test, vi } from "vitest";
import { assert, present } from "../../lib/assert.ts";
import { busyNodes } from "../../scheduler/busy-nodes.ts";
import { preview } from "../../scheduler/preview.ts";
import { refuseSubmission } from "../access/deploy.ts";
import { fault } from "../../lib/errors.ts";
import { fatesOf, pairsOf, type Project } from "./match.ts";
import type { CommandOf } from "../command.ts";
import { snapshotsOf } from "../job-snapshots/snapshots.ts";
import { composeNetworks, withComposeIdentity } from "../jobs/compose-identity.ts";
import type { ServiceSpec } from "../spec.ts";
import { isTerminal, isUp } from "../tasks/task.ts";
import { idOf, jobPut, serviceSpec } from "../../test/fixtures/cluster.ts";
import { MOUNT, named } from "../../test/fixtures/data-cluster.ts";
import { DataScene, FULL } from "../../test/fixtures/data-scenes.ts";
import { composeContainer, PIN } from "../../test/fixtures/take-over.ts";
import { NEVER } from "../../test/fixtures/scenes.ts";
import { awaits, ONCE } from "../../test/fixtures/release-cluster.ts";
import { takeOverView } from "../../node/core/views/data/take-over.ts";
import { endpointRow } from "../../node/core/overlay/state-rows.ts";
import { probesOf } from "../../node/features/ingress/probes/route-probes.ts";
import { ROUTE } from "../../test/fixtures/ingress.ts";
import { targetsOf } from "../overlay/targets.ts";
import { takeOverVerdict } from "./verdict.ts";

type Container = Project["containers"][number];

const NEWER = `sha256:${"2".repeat(64)}`;
const PROJECT = { node: idOf("b"), volumes: ["j_db"] };
const FULL_MOUNT = { hasData: true, isOfImage: true };
const VOLUME = { kind: "named", source: "j_db", target: "/db", ...FULL_MOUNT } as const;
const FOLDER = { kind: "bind", source: "/srv/j/up", target: "/up", ...FULL_MOUNT } as const;
const ANONYMOUS = {
  kind: "anonymous",
  source: "f".repeat(64),
  target: "/x",
  ...FULL_MOUNT,
} as const;
const UP = {
  kind: "bind",
  source: "/var/lib/orch-data/j/up",
  relative: "up",
  target: "/up",
  ...MOUNT,
} as const;

function container(changes: Partial<Container> = {}): Container {
  return composeContainer({ mounts: [VOLUME, FOLDER, ANONYMOUS], ...changes });
}

function put(
  isTakeOver: boolean,
  containers: readonly Container[] = [container()],
  changes: Partial<ServiceSpec> = {},
): CommandOf<"job-put"> {
  const db = serviceSpec("db", { volumes: [named("db"), UP], ...changes });
  const projects = [{ ...PROJECT, containers }];
  return { ...jobPut("j", db, serviceSpec("web")), compose: { isTakeOver, projects } };
}

/** Compose has the project on b. */
class Site extends DataScene {
  constructor(level?: number) {
    super("bc", true, level);
  }

  get state(): DataScene["a"]["node"]["replica"]["state"] {
    return this.manager.node.replica.state;
  }

  /** Runs until a phase, and checks meanwhile that the job and Compose never run together. */
  reach(...phases: readonly string[]): string | undefined {
    const phase = (): string | undefined => this.state.takeOvers.get("j")?.phase;
    this.world.until(phases.join(), () => {
      const runs = this.tasks.some(({ state, node }) => !isTerminal(state) && node === idOf("b"));
      assert(
        !runs || ["start", "done", "undo"].includes(phase() ?? ""),
        "the job does not run beside Compose",
      );
      return phases.includes(phase() ?? "");
    });
    return phase();
  }
}

test.each<[string, CommandOf<"job-put">, RegExp]>([
  ["a folder", put(false, [container({ mounts: [FOLDER] })]), /start without \/srv\/j\/up/],
  [
    "an anonymous volume",
    put(false, [container({ mounts: [ANONYMOUS], isRunning: false })]),
    /volume at \/x/,
  ],
  [
    "a renamed service's folder",
    put(false, [container({ service: "old", image: "db" })], { image: "db" }),
    /srv\/j\/up/,
  ],
  ["a folder that no container shows", put(false, []), /no container that shows where it has up/],
  ["another image", put(true, [container({ image: "nginx:0" })]), /has the image nginx:0/],
  ["a lost image", put(true, [container({ pin: null })]), /no longer has the image/],
  [
    "a service that the file lacks",
    put(true, [container({ service: "x", image: "x" })]),
    /no service of the file/,
  ],
  [
    "a volume that the file lacks",
    put(true, undefined, { volumes: [UP] }),
    /without the volume j_db/,
  ],
  [
    "replicas that would not share",
    put(true, undefined, { replicas: 2, maxPerNode: 1 }),
    /only the first replica/,
  ],
  [
    "a volume whose image no container shows",
    put(true, [], { volumes: [named("db")] }),
    /which image belongs to j_db/,
  ],
  [
    "a container that an interrupted update has left",
    put(true, [container({ isRunning: false, pin: { ...PIN, id: NEWER } }), container()]),
    /have different images/,
  ],
  [
    "replicas that only --scale has made",
    put(true, [container(), container({ slot: 2, mounts: [VOLUME] })]),
    /runs 2 containers of db/,
  ],
  [
    "a volume at another path",
    put(true, [container({ mounts: [{ ...VOLUME, target: "/old" }] })]),
    /without the volume j_db/,
  ],
  [
    "a volume that may belong to another project's container",
    put(true, undefined, { options: { volumesFrom: ["container:other"] } }),
    /without the anonymous volume/,
  ],
])("a new job is refused for %s", (_, command, message) => {
  const site = new Site();
  expect(() => site.write(command)).toThrow(message);
  expect([site.state.jobs.size, site.state.volumes.size]).toEqual([0, 0]);
});

test.each<[string, CommandOf<"job-put">]>([
  ["only named volumes are left", put(false, [], { volumes: [named("db")] })],
  ["containers have only named volumes", put(false, [container({ mounts: [VOLUME] })])],
  ["the folder is empty", put(false, [container({ mounts: [{ ...FOLDER, hasData: false }] })])],
  [
    "it comes from the project's folder",
    {
      ...put(false, [container({ mounts: [FOLDER] })], {
        volumes: [{ ...UP, source: FOLDER.source }],
      }),
      caller: idOf("b"),
    },
  ],
])("a new job starts as usual if %s", (_, command) => {
  const site = new Site();
  site.write(command);
  expect([site.outcome(), site.state.takeOvers.size]).toEqual(["succeeded", 0]);
});

test("the job gets the project's node, folder and image, and a snapshot of all its data", () => {
  const site = new Site();
  site.write(put(true));
  site.reach("start");
  expect(snapshotsOf(site.state, "j")).toMatchObject([{ isComplete: true, rows: { length: 3 } }]);
  site.reach("done");
  expect(site.places).toBe("bb");
  const volumes = [{ name: "db" }, { source: FOLDER.source, relative: "up" }];
  expect(site.state.jobs.get("j")?.spec.services[0]).toMatchObject({ imagePin: PIN, volumes });
  expect(() => site.write(put(true))).toThrow(/taken over already/);
});

test("only during a take-over, a task gets clients before its health check has passed", () => {
  const site = new Site();
  site.write(put(true));
  site.reach("start");
  site.world.until("both run", () => site.tasks.filter(isUp).length === 2);
  const unchecked = { ...present(site.tasks.find(isUp), "it runs"), healthy: false };
  const targets = (): number =>
    targetsOf([present(endpointRow(unchecked, site.state), "it has a row")], new Set()).length;
  expect([targets(), endpointRow(unchecked, site.state)?.state]).toEqual([1, "unready"]);
  const job = present(site.state.jobs.get("j"), "it exists");
  const slots = new Map([[unchecked.service, new Map([[1, [unchecked]]])]]);
  vi.spyOn(site.state, "slotsOfJob").mockReturnValueOnce(slots);
  expect(probesOf(site.state, job, unchecked.spec, ROUTE)).toEqual([]);
  site.reach("done");
  expect(targets()).toBe(0);
});

test("with --no-snapshot, a take-over needs no room for one", () => {
  const site = new Site();
  site.reports.set("capture", { result: { failure: FULL } });
  site.write({ ...put(true), skipsSnapshot: true });
  expect([site.reach("done", "failed"), snapshotsOf(site.state, "j")]).toEqual(["done", []]);
});

const PHASES = ["prepare", "stop", "snapshot", "start", "undo", "resume"];
test.each(PHASES.flatMap((phase) => ["a", "b"].map((node) => [node, phase])))(
  "a take-over ends although the node %s dies in the phase %s",
  (node, phase) => {
    const site = new Site();
    const mustFail = phase === "undo" || phase === "resume";
    if (mustFail) site.commands.set("db", "exit 1");
    site.write(put(true));
    site.reach(phase);
    site.lose(node);
    site.revive(node);
    expect(site.reach("done", "failed")).toBe(mustFail ? "failed" : "done");
    site.world.pass(10_000);
    expect(site.places).toMatch(mustFail ? /^$/ : /^(?:b.|.b)$/);
  },
);

test.each([
  ["capture", FULL, /snapshot has failed: The disk is full/],
  ["compose", fault("engine-refused", "It cannot stop", ""), /cannot stop/],
] as const)("a failed %s order leaves no job, and the next try works", (kind, failure, cause) => {
  const site = new Site();
  site.reports.set(kind, { result: { failure } });
  site.write(put(true));
  site.reach("failed");
  expect(site.state.takeOvers.get("j")?.failure?.cause).toMatch(cause);
  expect([site.state.jobs.size, site.state.volumes.size]).toEqual([0, 0]);
  site.reports.clear();
  site.write(put(true));
  expect(site.reach("done", "failed")).toBe("done");
});

test.each([0, 1])("a task that exits with %i after its deployment brings Compose back", (code) => {
  const site = new Site();
  site.commands.set("db", `exit ${code} after 3000`);
  site.write(put(true, undefined, code === 0 ? NEVER : {}));
  expect(site.reach("done", "failed")).toBe("failed");
});

test.each([
  [5, "start"],
  // A node of release 0.4.0 applies the same entries.
  [4, "done"],
])(
  "at level %i, the last step leaves a stopped job's take-over in the phase %s",
  (level, phase) => {
    const site = new Site(level);
    site.write(put(true));
    site.reach("start");
    const state = site.state.copy();
    for (const command of [
      { kind: "job-stop", job: "j", service: null },
      { kind: "take-over-step", job: "j", from: "start", to: "done", failure: null },
    ] as const)
      state.apply(state.lastIndex + 1, { command, timeMs: state.timeMs, key: null, since: null });
    expect(state.takeOvers.get("j")?.phase).toBe(phase);
  },
);

test("the plan of a take-over places the job's tasks", () => {
  const { state } = new Site();
  const after = preview(state, put(true), state.timeMs, {
    massFailurePercent: 100,
    busyNodes: busyNodes([], () => null),
    lostSince: () => 0,
    isSeenRunning: () => true,
  });
  expect(after.state.tasksOfJob("j").map(({ node }) => node)).toEqual([idOf("b"), idOf("b")]);
  expect(takeOverView(after.state, "j")?.hasSnapshot).toBe(true);
});

test("in a chain of volumes_from, an anonymous volume goes to its owner alone", () => {
  const services = [
    serviceSpec("a", { options: { volumesFrom: ["b"] } }),
    serviceSpec("b", { options: { volumesFrom: ["c"] } }),
    serviceSpec("c"),
  ];
  const containers = services.map(({ name: service }) =>
    container({ service, mounts: service === "c" ? [] : [ANONYMOUS] }),
  );
  const fates = fatesOf("j", pairsOf({ name: "j", services }, { ...PROJECT, containers }));
  expect(fates.map(({ service }) => service.name)).toEqual(["b"]);
});

test("Compose waits for a task on another node, which may write to shared storage", () => {
  const site = new Site();
  site.write(put(true));
  site.reach("start");
  site.world.until("both run", () => site.tasks.filter(isUp).length === 2);
  const takeOver = { ...present(site.state.takeOvers.get("j"), "it is open"), node: idOf("a") };
  expect(takeOverVerdict(site.state, { ...takeOver, phase: "undo" }, 0).kind).toBe("wait");
});

test("the conditions show the phase, and later a project that Compose has started again", () => {
  const site = new Site();
  const report = (isRunning: boolean): readonly string[] => {
    const composeProjects = [{ name: "j", folder: "j", isRunning }];
    site.machine("b").deliver({ kind: "new-facts", facts: { composeProjects } });
    site.world.pass(3_000);
    return site.conditions().map(({ code }) => code);
  };
  site.reports.set("compose", { progress: { doneBytes: 0, totalBytes: null, leftMs: null } });
  site.write(put(true));
  site.reach("stop");
  expect(report(true)).toContain("taking-over");
  site.reports.clear();
  site.lose("b");
  site.revive("b");
  site.reach("done");
  expect(report(false).join()).not.toMatch(/compose-running|two-writers/);
  expect(report(true)).toContain("compose-running");
  expect(report(false)).not.toContain("compose-running");
  expect(report(false)).toContain("two-writers");
  site.write({ kind: "data-accept", volume: "j_db", slot: 1 });
  site.write({ kind: "job-stop", job: "j", service: null });
  expect(report(false)).not.toContain("two-writers");
  site.world.until("the project is given back", () =>
    site.tasks.every(({ state }) => isTerminal(state)),
  );
  expect([...report(true), ...report(false)].join()).not.toMatch(/compose-running|two-writers/);
});

test.each([
  [5, undefined, "done"],
  [5, FULL, "none"],
  [4, undefined, "none"],
])(
  "at level %i, a success ends with the removal of Compose's containers",
  (level, failure, end) => {
    const site = new Site(level);
    site.write(put(true));
    site.reach("start");
    site.reports.set("compose", { result: failure ? { failure } : {} });
    site.reach("done");
    site.world.pass(3_000);
    const view = takeOverView(site.state, "j");
    expect([view?.phase, view?.removal, view?.removalFailure?.includes("full")]).toEqual([
      "done",
      end,
      failure && true,
    ]);
  },
);

test("tasks get Compose's names, and join its networks that have a subnet or a neighbour", () => {
  const networks = [{ name: "own" }, { name: "shared" }, { name: "lan", ipam: {} }];
  const [site, command] = [new Site(), put(true, undefined, { networks })];
  const projects = [{ ...PROJECT, containers: [container()], sharedNetworks: ["j_shared"] }];
  site.write({ ...command, compose: { isTakeOver: true, projects } });
  site.reach("done");
  const [job, takeOver] = [
    present(site.state.jobs.get("j"), "it runs"),
    site.state.takeOvers.get("j"),
  ];
  const task = present(
    site.tasks.find(({ service }) => service === "db"),
    "it runs",
  );
  expect(withComposeIdentity(job, task, {}, takeOver).containerName).toBe("j-db-1");
  const joined = composeNetworks(task.spec, takeOver).networks;
  expect(joined?.map(({ engineName }) => engineName)).toEqual([undefined, "j_shared", "j_lan"]);
});

test("the removal of the job does not keep Compose from running again", () => {
  const site = new Site();
  site.write(put(true));
  site.reach("start");
  site.write({ kind: "job-remove", job: "j", force: true });
  expect(() => site.write(put(false))).toThrow(/being taken over/);
  expect(site.reach("resume")).toBe("resume");
});

test("a long preparation raises no alarm, and lets no other operation at the data", () => {
  const site = new Site();
  site.reports.set("capture", { progress: { doneBytes: 0, totalBytes: null, leftMs: null } });
  const before = site.problems;
  site.write(put(true));
  site.world.pass(600_000);
  expect([site.reach("prepare"), site.problems]).toEqual(["prepare", before]);
  const request = { kind: "move", volume: "j_db", slot: 1, node: idOf("c"), paths: [] } as const;
  expect(() => site.write({ kind: "data-request", request, isScheduled: false })).toThrow(
    /being taken over/,
  );
});

test("a token with the role deploy cannot take over", () => {
  const token = { name: "ci", role: "deploy", jobs: ["j"], grants: [] } as const;
  const { state } = new Site();
  const plain = { volumes: [named("db")] };
  expect(refuseSubmission(state, token, put(false, [], plain))).toBeNull();
  expect(refuseSubmission(state, token, put(true, [], plain))?.code).toBe("forbidden");
});

test("a take-over names the steps that run again", () => {
  const [site, command] = [new Site(), put(true, undefined, awaits("migrate"))];
  const services = [...command.spec.services, serviceSpec("migrate", ONCE)];
  site.write({ ...command, spec: { name: "j", services } });
  site.reach("prepare");
  expect(takeOverView(site.state, "j")?.steps).toEqual(["migrate"]);
});

test.each(["stop", "snapshot", "start"])(
  "a node that leaves in the phase %s first starts Compose again",
  (phase) => {
    const site = new Site();
    site.write(put(true));
    site.reach(phase);
    site.write({ kind: "node-leave", node: idOf("b"), force: false });
    site.world.until("it has left", () => !site.state.nodes.has(idOf("b")));
    site.reach("done", "failed");
    expect(takeOverView(site.state, "j")?.message).toMatch(/are as they were before/);
  },
);
