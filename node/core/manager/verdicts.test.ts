import { expect, test } from "vitest";
import { VOLUME } from "../../../test/fixtures/maintenance.ts";
import { present } from "../../../lib/assert.ts";
import { INGRESS_SETTINGS } from "../../../state/names.ts";
import type { ServiceSpec } from "../../../state/spec.ts";
import { idOf, jobPut, serviceSpec } from "../../../test/fixtures/cluster.ts";
import { awaits } from "../../../test/fixtures/release-cluster.ts";
import { NEVER, Scene } from "../../../test/fixtures/scenes.ts";
import { domainView } from "../../../test/fixtures/views.ts";
import { ConditionCache } from "../views/condition-cache.ts";

const web = (changes: Partial<ServiceSpec> = {}) => serviceSpec("web", changes);
const step = (command: string) => serviceSpec("migrate", { ...NEVER, command: command.split(" ") });
const db = (image: string) => serviceSpec("db", { image, volumes: [VOLUME] });
const CRASH = { command: ["exit", "1"] };
const SCALE = { kind: "job-scale", job: "j", ifVersion: null, replicas: { web: 2 } } as const;

test.each([
  ["keeps-failing", web(CRASH), 17],
  ["task-failed", web({ ...CRASH, ...NEVER }), 1],
  ["task-failed", web({ ...CRASH, ...NEVER, type: "batch" }), 1],
  ["cannot-start", web({ image: "missing" }), 9],
  ["no-node", web({ reservations: { cpuMilli: 1, memoryMib: 1e6, diskMib: 0 } }), 16],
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
    const survey = () => {
      const routes = [domainView({ job: "j", state, problem: { code, message: "m", hint: "" } })];
      const report = { index: scene.a.node.replica.state.lastIndex, proxies: [], routes };
      scene.a.deliver({ kind: "ingress-surveyed", report });
    };
    scene.write({ kind: "config-put", name: INGRESS_SETTINGS, data: "", ifVersion: null });
    survey();
    scene.write(
      jobPut("j", web({ routes: [{ domain: "shop.example.com", path: "/", port: 80 }] })),
    );
    scene.world.pass(10_000);
    expect(scene.deployment.outcome).toBe("in-progress");
    survey();
    expect(scene.outcome()).toBe(outcome);
    expect(scene.a.node.replica.state.versionsOf("j")).toMatchObject([{ hasFailed }]);
  },
);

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

test.each(["rollback", "pause"])("neither a %s nor its advice downgrades a database", (action) => {
  const scene = new Scene();
  const update = action === "pause" && { update: { failureAction: "pause" as const } };
  scene.deploy(db("pg:16"), web({ image: "pg:16", ...update }));
  scene.deploy(db("pg:17"), web({ image: "pg:17", ...update, ...CRASH }));
  scene.world.pass(20_000);
  expect(scene.tasks.findLast(({ service }) => service === "db")?.spec.image).toBe("pg:17");
  const { cause, remedy } = present(scene.conditions()[0], "the update has failed");
  expect(cause).toMatch(/stays in db|the old db/);
  expect(remedy?.arguments).not.toEqual(["rollback", "j"]);
});
