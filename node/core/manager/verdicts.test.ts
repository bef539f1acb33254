import { expect, test } from "vitest";
import { canaryId } from "../../../state/jobs/canary.ts";
import { canaried } from "../../../test/fixtures/canary-cluster.ts";
import { VOLUME } from "../../../test/fixtures/maintenance.ts";
import type { DomainView, IngressProblem } from "../../../contract/ingress.ts";
import { present } from "../../../lib/assert.ts";
import { INGRESS_SETTINGS } from "../../../state/names.ts";
import type { ServiceSpec } from "../../../state/spec.ts";
import { isUp } from "../../../state/tasks/task.ts";
import { idOf, jobPut, serviceSpec } from "../../../test/fixtures/cluster.ts";
import { DataScene } from "../../../test/fixtures/data-scenes.ts";
import { awaits } from "../../../test/fixtures/release-cluster.ts";
import { NEVER, Scene } from "../../../test/fixtures/scenes.ts";
import { domainView } from "../../../test/fixtures/views.ts";
import { ConditionCache } from "../views/condition-cache.ts";

const web = (changes: Partial<ServiceSpec> = {}) => serviceSpec("web", changes);
const step = (command: string) => serviceSpec("migrate", { ...NEVER, command: command.split(" ") });
const db = (image: string) => serviceSpec("db", { image, volumes: [VOLUME] });
const CRASH = { command: ["exit", "1"] };
const reserves = (memoryMib: number) => ({ reservations: { cpuMilli: 1, memoryMib, diskMib: 0 } });
const on = (value: string) => ({
  constraints: [{ attribute: "node.name", operator: "==", value }] as const,
});
const ROUTED = { routes: [{ domain: "shop.example.com", path: "/", port: 80 }] };
const SCALE = { kind: "job-scale", job: "j", ifVersion: null, replicas: { web: 2 } } as const;

function survey(scene: Scene, state: DomainView["state"], code?: IngressProblem["code"]) {
  const problem = code ? { code, message: "m", hint: "" } : null;
  const routes = [domainView({ job: "j", state, problem })];
  const report = { index: scene.a.node.replica.state.lastIndex, proxies: [], routes };
  scene.a.deliver({ kind: "ingress-surveyed", report });
}

/** Deploys a web with a route, which answers or not, and returns the outcome. */
function deployRouted(scene: Scene, image: string, dbImage: string, answers: boolean) {
  scene.write({ kind: "config-put", name: INGRESS_SETTINGS, data: "", ifVersion: null });
  scene.write(jobPut("j", db(dbImage), web({ image, ...ROUTED })));
  scene.world.pass(40_000);
  if (answers) survey(scene, "serving");
  else survey(scene, "failing", "route-port-closed");
  return scene.outcome();
}

test.each([
  ["keeps-failing", web(CRASH), 17],
  ["task-failed", web({ ...CRASH, ...NEVER }), 1],
  ["task-failed", web({ ...CRASH, ...NEVER, type: "batch" }), 1],
  ["cannot-start", web({ image: "missing" }), 9],
  ["no-node", web(reserves(1e6)), 16],
  ["no-node", web({ ...reserves(1e6), ...NEVER, type: "batch" }), 16],
])(
  "a first deployment fails with %s, and its condition says the same",
  (code, service, seconds) => {
    const scene = new Scene();
    const startMs = scene.world.now;
    expect([scene.deploy(service), ...scene.problems]).toEqual([code, code]);
    expect(scene.world.now - startMs).toBeLessThanOrEqual(seconds * 1_000);
  },
);

test.each([0, 1])("exits with %i are forgiven, but the outcome that they caused stays", (code) => {
  const scene = new Scene();
  scene.commands.set("web", `exit ${code}`);
  expect(scene.deploy(web())).toBe("keeps-failing");
  scene.commands.clear();
  scene.world.pass(60_000);
  expect([scene.outcome(), scene.problems]).toEqual(["keeps-failing", []]);
  expect([scene.deploy(web()), scene.tasks[0]?.attempts]).toEqual(["succeeded", 4]);
});

test("a crash loop keeps its beginning", () => {
  const scene = new Scene();
  scene.deploy(web(CRASH));
  const since = scene.conditions()[0]?.since;
  scene.world.pass(50_000);
  expect(scene.conditions()).toMatchObject([{ code: "keeps-failing", since }]);
});

test("an unchanged job that has broken since its success does not succeed again", () => {
  const scene = new Scene();
  expect(scene.deploy(web(NEVER))).toBe("succeeded");
  scene.write({ kind: "task-stop", task: present(scene.tasks[0], "it runs").id });
  expect([scene.outcome(), scene.deploy(web(NEVER))]).toEqual(["succeeded", "task-failed"]);
});

test.each([
  ["with its service", "v2", "update-rolled-back"],
  ["alone", "v1", "task-failed"],
])("a step that changes %s fails only the deployments that run it", (_, image, code) => {
  const scene = new Scene();
  expect(scene.deploy(step("exit 0"), web({ ...awaits("migrate"), image: "v1" }))).toBe(
    "succeeded",
  );
  const release = [step("exit 1"), web({ ...awaits("migrate"), image })];
  const startMs = scene.world.now;
  expect(scene.deploy(...release)).toBe(code);
  expect(scene.world.now - startMs).toBeLessThan(2_000);
  expect(scene.deployment.failure?.task).toBe(
    scene.tasks.find((each) => each.state === "failed")?.id,
  );
  scene.write(SCALE);
  expect([scene.outcome(), ...scene.problems]).toEqual(["succeeded", "step-failed"]);
  expect(scene.deploy(...release)).toBe(code);
  scene.commands.set("migrate", "exit 0");
  expect([scene.deploy(...release), scene.problems]).toEqual(["succeeded", []]);
});

test("a step that still runs is no success", () => {
  const scene = new Scene();
  scene.deploy(step("exit 0"), web(awaits("migrate")));
  scene.write(jobPut("j", step("sleep"), web(awaits("migrate"))));
  scene.world.pass(30_000);
  expect(scene.deployment.outcome).toBe("in-progress");
});

test("a second command does not hide the failure of an update that it takes over", () => {
  const scene = new Scene();
  const update = { failureAction: "pause" } as const;
  scene.deploy(web({ update }));
  scene.write(jobPut("j", web({ update, image: "missing" })));
  scene.write(SCALE);
  expect([scene.outcome(), scene.deployment]).toMatchObject([
    "update-paused",
    { firstVersion: 2, version: 3 },
  ]);
});

test("a new replica must open the published port of the others", () => {
  const scene = new Scene();
  const ports = [{ container: 80, host: null, protocol: "tcp" }] as const;
  scene.deploy(web({ ports, command: ["listen", "80", "after", "9000"] }));
  scene.world.pass(12_000);
  scene.write(SCALE);
  scene.world.pass(8_000);
  expect(scene.conditions()).toMatchObject([{ cause: "j.web.2 does not listen on port 80 yet." }]);
  expect([scene.deployment.outcome, scene.outcome()]).toEqual(["in-progress", "succeeded"]);
});

test("the next manager ends a deployment, but not while it counts a dead machine's task", () => {
  const scene = new Scene("bc", true);
  scene.write(jobPut("j", web({ replicas: 3 })));
  scene.world.until("all run", () => scene.tasks.filter((t) => t.state === "running").length === 3);
  scene.kill("a");
  expect(scene.outcome()).toBe("succeeded");
  expect(scene.tasks.filter(({ node }) => node === idOf("a"))).toMatchObject([{ state: "lost" }]);
});

test.each([
  ["serving", "certificate-expiring", "succeeded", false],
  ["failing", "port-blocked", "not-served", false],
  ["failing", "route-port-closed", "not-served", true],
] as const)(
  "only a survey that has seen the tasks counts: %s, %s",
  (state, code, outcome, hasFailed) => {
    const scene = new Scene();
    scene.write({ kind: "config-put", name: INGRESS_SETTINGS, data: "", ifVersion: null });
    survey(scene, state, code);
    scene.write(jobPut("j", web(ROUTED)));
    scene.world.pass(10_000);
    expect(scene.deployment.outcome).toBe("in-progress");
    survey(scene, state, code);
    expect(scene.outcome()).toBe(outcome);
    expect(scene.a.node.replica.state.versionsOf("j")).toMatchObject([{ hasFailed }]);
  },
);

test.each([
  ["proxy-failing", "serving", "succeeded"],
  ["proxy-unknown", "serving", "succeeded"],
  ["route-unconfirmed", "serving", "succeeded"],
  ["proxy-failing", "failing", "failed"],
  ["proxy-unknown", "failing", "failed"],
  ["route-unconfirmed", "failing", "failed"],
] as const)("a deployment waits a minute for %s: %s, %s", (code, state, outcome) => {
  const scene = new Scene();
  const after = (spanMs: number, seen: DomainView["state"]) => {
    survey(scene, seen, seen === "failing" ? code : undefined);
    scene.world.pass(spanMs);
    return scene.deployment.outcome;
  };
  scene.write({ kind: "config-put", name: INGRESS_SETTINGS, data: "", ifVersion: null });
  scene.write(jobPut("j", web(ROUTED)));
  // Neither the age of the tasks nor a moment of success shortens the wait.
  scene.world.pass(5_000);
  after(90_000, "waiting");
  after(500, "serving");
  expect([after(58_000, "failing"), after(500, state)]).toEqual(["in-progress", "in-progress"]);
  expect(after(3_000, state)).toBe(outcome);
});

test.each([
  ["keeps changing between failing and starting", 10_000, "failed"],
  ["fails again only after a minute", 61_000, "in-progress"],
])("if a proxy %s (%i ms), the deployment is %s", (_, startingMs, outcome) => {
  const scene = new Scene();
  scene.write({ kind: "config-put", name: INGRESS_SETTINGS, data: "", ifVersion: null });
  scene.write(jobPut("j", web(ROUTED)));
  scene.world.pass(5_000);
  for (let atMs = 0; atMs < 80_000; atMs += startingMs + 5_000) {
    survey(scene, "waiting");
    scene.world.pass(startingMs);
    survey(scene, "failing", "proxy-failing");
    scene.world.pass(5_000);
  }
  expect(scene.deployment.outcome).toBe(outcome);
});

test("a node without the log says from gossip that there is no manager", () => {
  const scene = new Scene("b");
  scene.kill("a");
  scene.world.pass(15_000);
  expect(scene.conditions(scene.world.machines.get(idOf("b")))[0]?.code).toBe("no-quorum");
});

test("only a job that has changed is judged again", () => {
  const scene = new Scene();
  scene.write(jobPut("failed", web({ ...CRASH, ...NEVER })));
  scene.deploy(web());
  const cache = new ConditionCache(scene.a.node.replica.state, true);
  for (const job of cache.outdated(scene.world.now)) cache.ofJob(job, scene.world.now);
  scene.world.pass(5_000);
  expect([...cache.outdated(scene.world.now)]).toEqual([]);
  scene.write(SCALE);
  expect([...cache.outdated(scene.world.now)]).toEqual(["j"]);
});

test.each([
  [null, "update-rolled-back", "v1"],
  [10, "succeeded", "v2"],
])(
  "the outcome says what serves after a step with %j attempts has retried",
  (maxAttempts, outcome, image) => {
    const scene = new Scene();
    const restart = { ...NEVER.restart, condition: "on-failure", maxAttempts } as const;
    const release = (tag: string) => [
      { ...step("exit 0"), restart, image: tag },
      web({ ...awaits("migrate"), image: tag }),
    ];
    scene.deploy(...release("v1"));
    scene.commands.set("migrate", "exit 1");
    scene.write(jobPut("j", ...release("v2")));
    scene.world.pass(33_000);
    scene.commands.clear();
    scene.world.pass(20_000);
    const serving = scene.tasks.flatMap(({ state, spec }) =>
      state === "running" ? spec.image : [],
    );
    expect([scene.outcome(), ...serving]).toEqual([outcome, image]);
  },
);

test("a service behind a chain with a failed step is down, and nobody waits for it", () => {
  const scene = new Scene();
  const seed = { ...step("exit 0"), name: "seed", ...awaits("migrate") };
  expect(scene.deploy(step("exit 1"), seed, web(awaits("seed")))).toBe("task-failed");
  scene.write(SCALE);
  expect([scene.outcome(), scene.conditions()[0]?.summary]).toEqual([
    "dependency-failed",
    "j.web is down",
  ]);
});

test("work that runs for long does not hide a crash loop", () => {
  const scene = new Scene();
  scene.write(jobPut("j", serviceSpec("db", CRASH), step("sleep"), web(awaits("migrate"))));
  scene.world.pass(30_000);
  expect([scene.deployment.outcome, scene.outcome()]).toEqual(["in-progress", "keeps-failing"]);
});

test("a failed optional step is only a warning", () => {
  const scene = new Scene();
  const dependsOn = [
    { service: "migrate", condition: "completed", isRequired: false, restarts: false },
  ] as const;
  const deploy = () => [scene.deploy(step("exit 1"), web({ dependsOn })), ...scene.problems];
  expect(deploy()).toEqual(["succeeded", "step-failed"]);
  expect(scene.conditions()[0]?.remedy?.arguments).toEqual(["restart", "j.migrate.1"]);
});

const SERVER = { options: { expose: ["80/tcp"] } };

test.each(["rollback", "pause"])("neither a %s nor its advice downgrades a database", (action) => {
  const scene = new DataScene("");
  const update = action === "pause" && { update: { failureAction: "pause" as const } };
  scene.deploy(db("pg:16"), web({ image: "pg:16", ...update, ...SERVER }));
  scene.deploy(db("pg:17"), web({ image: "pg:17", ...update, ...SERVER, ...CRASH }));
  scene.world.pass(20_000);
  expect(scene.tasks.findLast(({ service }) => service === "db")?.spec.image).toBe("pg:17");
  const { cause, remedy } = present(scene.conditions()[0], "the update has failed");
  expect(cause).toMatch(/stays in db|the old db/);
  expect(remedy?.arguments).not.toEqual(["rollback", "j"]);
});

test.each([
  ["pg:16", ["rollback", "j"]],
  ["pg:17", ["rollback", "j", "--with-data"]],
])("after pg:16, a release with %s that does not answer gets the advice %j", (image, remedy) => {
  const scene = new DataScene("");
  deployRouted(scene, "v1", "pg:16", true);
  expect(deployRouted(scene, "v2", image, false)).toBe("not-served");
  expect(scene.conditions().map((each) => each.remedy?.arguments)).toEqual([remedy]);
});

test("a version that was only slow is a good one again after a success", () => {
  const scene = new DataScene("");
  deployRouted(scene, "v1", "pg:16", true);
  deployRouted(scene, "v2", "pg:17", false);
  expect(deployRouted(scene, "v2", "pg:17", true)).toBe("succeeded");
  deployRouted(scene, "v3", "pg:17", true);
  scene.write({ kind: "job-rollback", job: "j", to: null, ifVersion: null });
  scene.world.pass(40_000);
  expect(scene.tasks.filter(isUp).map(({ spec }) => spec.image)).toEqual(["pg:17", "v2"]);
});

test("a database that awaits a step of another image does not go back with its helper", () => {
  const scene = new DataScene("");
  const deploy = (image: string, changes = {}) =>
    scene.deploy(
      step("exit 0"),
      { ...db(image), ...awaits("migrate") },
      web({ image, ...changes }),
    );
  expect([deploy("pg:16"), deploy("pg:17", CRASH)]).toEqual(["succeeded", "update-rolled-back"]);
  scene.world.pass(40_000);
  expect(scene.tasks.findLast(({ service }) => service === "db")?.spec.image).toBe("pg:17");
});

test.each([
  ["a step", { type: "service" }, "failed", ["no-node"]],
  ["batch work", { type: "batch" }, "in-progress", []],
] as const)("outcome and problems agree on %s that waits for room", (_, type, outcome, codes) => {
  const scene = new Scene();
  scene.write(jobPut("other", web(reserves(7_000))));
  scene.world.pass(1_000);
  const work = { ...step("exit 0"), ...reserves(2_000), ...type };
  scene.write(jobPut("j", work, web(awaits("migrate"))));
  scene.world.pass(60_000);
  expect([scene.deployment.outcome, scene.problems]).toEqual([outcome, codes]);
});

test("a deployment fails if the task of a removed service cannot stop", () => {
  const scene = new Scene("b");
  scene.deploy(web(on("a")), serviceSpec("old", { ...on("b"), partition: "at-most-one" }));
  const machine = present(scene.world.machines.get(idOf("b")), "it has joined");
  machine.isEngineHung = true;
  machine.deliver({ kind: "new-facts", facts: { drivers: ["process"] } });
  scene.world.pass(2_000);
  scene.write(jobPut("j", web(on("a"))));
  scene.world.pass(70_000);
  expect(scene.deployment.failure?.code).toBe("task-unknown");
});

test.each([
  ["service-ended", [{ container: 80, host: null, protocol: "tcp" }]],
  ["succeeded", []],
] as const)("the outcome is %s if a service with the ports %j exits with 0", (outcome, ports) => {
  const restart = { ...NEVER.restart, condition: "on-failure" } as const;
  const quits = web({ restart, ports, command: ["exit", "0"] });
  expect(new Scene().deploy(quits, db("pg:16"))).toBe(outcome);
});

test.each([
  [20_000, true],
  [700_000, false],
])("a task that ends every %i ms is in a crash loop: %s", (runMs, isLoop) => {
  const scene = new Scene();
  scene.deploy(web());
  const seen = Array.from({ length: 4 }, () => {
    scene.world.pass(runMs);
    scene.a.crashTask(present(scene.tasks[0], "it runs").id);
    scene.world.pass(1_000);
    return scene.problems;
  });
  expect(seen.flat().includes("keeps-failing")).toBe(isLoop);
});

test.each(["requests", "a user"])("an undecided canary is no success until %s end it", (who) => {
  const scene = new Scene("b");
  const count = (tallies = new Map()): void => {
    const report = { index: Infinity, proxies: [], routes: [], tallies };
    scene.manager.deliver({ kind: "ingress-surveyed", report });
  };
  count();
  expect(scene.deploy(canaried("v1"))).toBe("succeeded");
  scene.write(jobPut("j", canaried("v2")));
  scene.world.pass(70_000);
  expect([scene.outcome(), scene.problems]).toEqual(["canary-undecided", ["canary-undecided"]]);
  const { servesAtMs = 0 } =
    scene.manager.node.replica.state.jobs.get("j")?.rollouts?.[0]?.canary ?? {};
  const side = { requests: 500, errors: 0 };
  if (who === "a user") scene.write({ kind: "job-promote", job: "j", service: "web" });
  else count(new Map([[canaryId("j", "web", servesAtMs), { canary: side, old: side }]]));
  scene.world.pass(1_000);
  expect([scene.outcome(), scene.problems]).toEqual(["succeeded", []]);
});
