import { describe, expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { BOOT_WAIT_MS } from "../../runtime/worker/boot.ts";
import { openRollout } from "../../state/jobs/rollout.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { isLive, type Task } from "../../state/tasks/task.ts";
import { idOf, jobPut, serviceSpec } from "../../test/fixtures/cluster.ts";
import { VOLUME } from "../../test/fixtures/maintenance.ts";
import { Power } from "../../test/fixtures/reboot-scenes.ts";
import { Scene } from "../../test/fixtures/scenes.ts";
import { ConditionCache } from "./views/condition-cache.ts";
import { withOwnData } from "../../test/fixtures/own-data.ts";

const USUAL = { intervalMs: null, timeoutMs: null, retries: null, startPeriodMs: null };
const LOGS = { ...VOLUME, name: "logs", target: "/logs" };
const SCRIPTS = { ...VOLUME, name: "scripts", target: "/docker-entrypoint-initdb.d" };
const FRESH = { ...VOLUME, name: "fresh" };

/** With `fail`, its checks fail until a test calls `finish`. */
function db(check: "pass" | "fail", changes: Partial<ServiceSpec> = {}): ServiceSpec {
  const health = { ...USUAL, startIntervalMs: null, test: ["CMD", check] };
  return serviceSpec("db", { volumes: [VOLUME], health, progressDeadlineMs: 40_000, ...changes });
}

function live(scene: Scene, slot = 1): Task {
  const found = scene.tasks.find((task) => task.slot === slot && isLive(task));
  return present(found, "the slot has a task");
}

function finish(scene: Scene, { id }: Task): void {
  for (const each of scene.world.machines.values()) {
    const status = each.machine.containers.get(id)?.status;
    if (status)
      each.deliver({ kind: "container", status: { ...status, health: "healthy", message: "" } });
  }
}

function importing(scene = new Scene(), changes: Partial<ServiceSpec> = {}): Scene {
  scene.write(jobPut("j", db("fail", changes)));
  scene.world.pass(20_000);
  return scene;
}

test("a deployment waits for an import, and says why", () => {
  const scene = importing();
  const starting = scene.conditions().find(({ code }) => code === "starting");
  expect(starting?.cause).toContain("it fails in memory");
  finish(scene, live(scene));
  expect([scene.outcome(), live(scene).attempts]).toEqual(["succeeded", 1]);
});

test("a start that was cut off fails the deployment, and warns although the next one passes", () => {
  const scene = importing();
  scene.world.until("a second start", () => live(scene).attempts === 2);
  finish(scene, live(scene));
  expect(scene.outcome()).toBe("unhealthy");
  expect(scene.deployment.failure?.cause).toContain("may be incomplete");
  scene.world.pass(40_000);
  expect(scene.problems).toEqual(["start-cut-off"]);
});

test("a longer deadline reaches the import that is under way", () => {
  const scene = importing();
  const { id } = live(scene);
  scene.write(jobPut("j", db("fail", { progressDeadlineMs: 3_600_000 })));
  scene.world.pass(40_000);
  expect(live(scene)).toMatchObject({ id, attempts: 1, pause: null });
});

function converting(replicas = 1): Scene {
  const [scene, keys] = [new Scene("b"), { replicas, update: { parallelism: 2 } }];
  expect(scene.deploy(db("pass", keys))).toBe("succeeded");
  return importing(scene, keys);
}

function untilBack(scene: Scene, slot: number): void {
  scene.world.until("the old version", () =>
    scene.tasks.some((task) => task.slot === slot && task.version === 3 && task.healthy === true),
  );
}

test("an update waits for a conversion", () => {
  const scene = converting();
  finish(scene, live(scene));
  expect(scene.outcome()).toBe("succeeded");
});

test("an update that gives a conversion up says what that may have cost", () => {
  const scene = converting();
  expect(scene.outcome()).toBe("update-rolled-back");
  expect(scene.deployment.failure?.cause).toContain("may be incomplete");
});

test.for(["ends", "is overdue"])(
  "another slot's failure spares a conversion until it %s",
  (end) => {
    const scene = converting(2);
    const [failing, spared] = [live(scene, 1), live(scene, 2)];
    scene.world.machines.get(present(failing.node, "it runs"))?.crashTask(failing.id);
    untilBack(scene, 1);
    expect(live(scene, 2)).toMatchObject({ id: spared.id, version: 2, attempts: 1 });
    if (end === "ends") finish(scene, spared);
    untilBack(scene, 2);
    const last = JSON.stringify(scene.tasks.find(({ id }) => id === spared.id)?.message);
    expect(last.includes("may be incomplete")).toBe(end !== "ends");
  },
);

test("a user's rollback does not wait", () => {
  const scene = converting();
  scene.write({ kind: "job-rollback", job: "j", ifVersion: null, to: null });
  scene.world.pass(1_000);
  expect(scene.tasks.filter((task) => task.version === 2 && isLive(task))).toEqual([]);
  untilBack(scene, 1);
});

test("a reboot waits for an import", () => {
  const scene = new Scene();
  const power = new Power(importing(scene));
  scene.write({ kind: "nodes-reboot", nodes: [idOf("a")], limitMs: 60_000, isForced: true });
  scene.world.pass(5_000);
  expect(power.takeOrders()).toEqual([]);
  finish(scene, live(scene));
  scene.world.until("the order", () => power.takeOrders().includes("a"));
});

/** The database runs on `b`, which is not the manager. */
function preparing(
  isUpdate: boolean,
  partition: ServiceSpec["partition"],
  progressDeadlineMs = 600_000,
): Scene {
  const [scene, keys] = [new Scene("b"), { partition, progressDeadlineMs }];
  scene.write({ kind: "node-availability", node: idOf("a"), availability: "cordoned" });
  if (isUpdate) scene.deploy(db("pass", keys));
  return importing(scene, keys);
}

function cutOff(scene: Scene): void {
  scene.world.lose = ({ from, to }) => from !== to;
  scene.world.pass(35_000);
  scene.world.lose = () => false;
}

function crashOrch(scene: Scene): void {
  const power = new Power(scene);
  scene.kill("b");
  scene.world.pass(15_000);
  power.boot("b", false);
}

function reboot(scene: Scene): void {
  const power = new Power(scene);
  power.shutDown("b");
  scene.world.pass(30_000);
  power.boot("b");
}

/** Lets the running task pass. Returns whether it is still the first run, and what orch says. */
function outcomeAfter(scene: Scene, outage: (scene: Scene) => void): readonly unknown[] {
  const { id } = live(scene);
  outage(scene);
  scene.world.pass(15_000);
  const task = live(scene);
  finish(scene, task);
  scene.world.pass(8_000);
  return [task.id === id && task.attempts === 1, scene.deployment.outcome, scene.problems];
}

describe.for([
  ["an import", false],
  ["a conversion", true],
] as const)("%s whose node is declared down", ([, isUpdate]) => {
  test.for([cutOff, crashOrch])("goes on after %o", (outage) => {
    const scene = preparing(isUpdate, "at-least-one");
    expect(outcomeAfter(scene, outage)).toEqual([true, "succeeded", []]);
  });

  test.for([
    ["at-least-one", reboot],
    ["at-most-one", reboot],
    ["at-most-one", cutOff],
  ] as const)("fails the deployment as %s after %o", ([partition, outage]) => {
    const scene = preparing(isUpdate, partition);
    expect(outcomeAfter(scene, outage)).toEqual([false, "failed", ["start-cut-off"]]);
    expect(scene.deployment.failure?.cause).toContain("may be incomplete");
  });

  test("raises no doubt if it had finished", () => {
    const scene = preparing(isUpdate, "at-most-one");
    finish(scene, live(scene));
    scene.world.pass(1_000);
    expect(outcomeAfter(scene, reboot)).toEqual([false, "succeeded", []]);
  });
});

test("a conversion that fails after an outage of its node is still rolled back", () => {
  const scene = preparing(true, "at-least-one");
  cutOff(scene);
  scene.world.pass(15_000);
  scene.world.machines.get(idOf("b"))?.crashTask(live(scene).id);
  scene.world.pass(30_000);
  expect(live(scene)).toMatchObject({ version: 3, healthy: true });
});

function rolloutOf({ manager }: Scene) {
  return openRollout(present(manager.node.replica.state.jobs.get("j"), "the job exists"), "db");
}

test("an update waits for the node of its first trial, but not for a removed one", () => {
  const scene = preparing(true, "at-least-one");
  scene.kill("b");
  scene.world.pass(30_000);
  expect(rolloutOf(scene)?.state).toBe("running");
  scene.write({ kind: "node-remove", node: idOf("b"), force: true });
  scene.world.pass(10_000);
  expect(rolloutOf(scene)?.state).toBeUndefined();
});

test("the warning follows a shared volume to another node, and ends with that task", () => {
  const [scene, keys] = [new Scene("b"), { volumes: [{ ...VOLUME, shared: true }] }];
  const power = new Power(scene);
  const setA = (availability: "active" | "cordoned") =>
    scene.write({ kind: "node-availability", node: idOf("a"), availability });
  setA("cordoned");
  importing(scene, keys);
  setA("active");
  scene.kill("b");
  power.machine("b").machine.containers.clear();
  scene.world.pass(25_000);
  finish(scene, live(scene));
  expect(scene.outcome()).toBe("unhealthy");
  power.boot("b");
  scene.world.pass(15_000);
  setA("cordoned");
  expect([scene.deploy(db("pass", keys)), live(scene).node]).toEqual(["succeeded", idOf("b")]);
});

function crash(scene: Scene): void {
  scene.world.until("a running task", () => scene.tasks.some(({ state }) => state === "running"));
  for (const each of scene.world.machines.values())
    if (each.machine.containers.has(live(scene).id)) each.crashTask(live(scene).id);
}

function rebootThenCrash(scene: Scene): void {
  reboot(scene);
  scene.world.pass(15_000);
  crash(scene);
}

function killWhileOrchIsDown(scene: Scene): void {
  const power = new Power(scene);
  const container = present(power.machine("b").machine.containers.get(live(scene).id), "it runs");
  scene.kill("b");
  const end = { state: "exited", exitCode: 137, finishedAtMs: scene.world.now } as const;
  container.status = { ...container.status, ...end };
  scene.world.pass(15_000);
  power.boot("b", false);
}

/** The task starts again before its node finds the manager, and so is reinstated. */
function alone(outage: (scene: Scene) => void): (scene: Scene) => void {
  return (scene) => {
    outage(scene);
    scene.world.lose = ({ from, to }) => from !== to;
    scene.world.pass(BOOT_WAIT_MS + 1_000);
    scene.world.lose = () => false;
  };
}

function rebootAloneThenCrash(scene: Scene): void {
  alone(reboot)(scene);
  scene.world.pass(15_000);
  crash(scene);
}

test("a kill while orch is down fails the deployment, like a reboot", () => {
  const scene = preparing(true, "at-least-one");
  expect(outcomeAfter(scene, killWhileOrchIsDown)).toEqual([false, "failed", ["start-cut-off"]]);
  expect(scene.deployment.failure?.cause).toContain("may be incomplete");
});

test.for([
  ["a reboot and a crash", rebootThenCrash],
  ["a reboot without a manager and a crash", rebootAloneThenCrash],
  ["a kill while orch is down, and a start without a manager", alone(killWhileOrchIsDown)],
] as const)("a rollback after %s warns", ([, outage]) => {
  const scene = preparing(true, "at-least-one");
  outage(scene);
  scene.world.pass(30_000);
  expect(scene.problems).toEqual(["update-rolled-back"]);
  expect(scene.deployment.failure?.cause).toContain("may be incomplete");
});

describe("a new task that fails by itself and then runs", () => {
  test.for([
    ["with a health check", {}, ["start-repeated"]],
    ["without a health check", { health: null }, ["start-repeated"]],
    ["but only with data", { volumes: [] }, []],
  ] as const)("is named for an hour, %s", ([, keys, named]) => {
    const scene = new Scene();
    const codes = () => scene.conditions().flatMap(({ task, code }) => (task ? code : []));
    scene.write(jobPut("j", db("pass", keys)));
    crash(scene);
    expect([scene.outcome(), codes(), scene.problems]).toEqual(["succeeded", named, []]);
    scene.deploy(db("pass", keys), serviceSpec("web"));
    expect(codes()).toEqual(named);
    const { state } = scene.manager.node.replica;
    const laterMs = state.timeMs + 3_600_000;
    expect(new ConditionCache(state, false).ofJob("j", laterMs)).toEqual([]);
  });
});

test("an update that replaces an import is told so, until the next one", () => {
  const scene = importing();
  const { id } = live(scene);
  const notes = () => scene.conditions().filter(({ code }) => code === "start-repeated");
  expect(scene.deploy(db("pass"))).toBe("succeeded");
  expect(notes().map(({ diagnosis }) => diagnosis?.arguments.at(-1))).toEqual([id]);
  scene.deploy(db("pass", { environment: { A: "1" } }));
  expect(notes()).toEqual([]);
});

test("an import into a new volume raises no doubt", () => {
  const scene = importing();
  scene.deploy(db("pass", { volumes: [FRESH] }));
  expect([live(scene).version, scene.conditions().filter(({ task }) => task)]).toEqual([2, []]);
});

describe.for(["at-least-one", "at-most-one"] as const)("after a cut-off %s import", (partition) => {
  test.for([
    ["has a new volume", [VOLUME], [FRESH], []],
    ["has a new volume and the same scripts", [VOLUME, SCRIPTS], [FRESH, SCRIPTS], []],
    ["drops another volume", [VOLUME, LOGS], [VOLUME], ["start-cut-off"]],
    ["mounts the volume elsewhere", [VOLUME], [{ ...VOLUME, target: "/db" }], ["start-cut-off"]],
  ] as const)("a deployment that %s is judged by its data", ([, before, after, problems]) => {
    const scene = new Scene("b");
    scene.write({ kind: "node-availability", node: idOf("a"), availability: "cordoned" });
    const power = new Power(
      importing(scene, { partition, volumes: before, progressDeadlineMs: 600_000 }),
    );
    power.shutDown("b");
    scene.world.pass(15_000);
    scene.write(jobPut("j", db("pass", { partition, volumes: after })));
    scene.world.pass(15_000);
    power.boot("b");
    const outcome = problems.length === 0 ? "succeeded" : "unhealthy";
    expect([scene.outcome(), scene.problems]).toEqual([outcome, problems]);
  });
});

/** Two replicas with their own data, on `b` and `c`. */
function replicated(isUpdate: boolean, changes: Partial<ServiceSpec> = {}): Scene {
  const scene = new Scene("bc");
  const keys = {
    replicas: 2,
    volumes: withOwnData(db("pass")).volumes,
    progressDeadlineMs: 600_000,
    ...changes,
  };
  scene.write({ kind: "node-availability", node: idOf("a"), availability: "cordoned" });
  if (isUpdate) scene.deploy(db("pass", keys));
  return importing(scene, keys);
}

function isolate(scene: Scene, { node }: Task, durationMs: number): void {
  scene.world.lose = ({ from, to }) => from !== to && (from === node || to === node);
  scene.world.pass(durationMs);
  scene.world.lose = () => false;
}

/** Returns whether the slot's task and its container are the same afterwards. */
function flap(scene: Scene): { task: boolean; container: boolean } {
  const task = live(scene);
  const machine = scene.world.machines.get(present(task.node, "it runs"))?.machine;
  const startOf = () => machine?.containers.get(task.id)?.status.startedAtMs;
  const startMs = startOf();
  for (let round = 0; round < 3; round++) {
    isolate(scene, task, 20_000);
    scene.world.pass(15_000);
  }
  return { task: live(scene).id === task.id, container: startOf() === startMs };
}

test.for([false, true])(
  "a first start outlasts the flapping of its node (update: %s)",
  (isUpdate) => {
    const scene = replicated(isUpdate, { update: { parallelism: 2 } });
    expect(flap(scene)).toEqual({ task: true, container: true });
    for (const slot of [1, 2]) finish(scene, live(scene, slot));
    expect([scene.outcome(), scene.problems]).toEqual(["succeeded", []]);
  },
);

test("a task that a flapping node has dropped is not reinstated by a late report", () => {
  const scene = replicated(false);
  for (const slot of [1, 2]) finish(scene, live(scene, slot));
  expect(scene.outcome()).toBe("succeeded");
  expect(flap(scene)).toEqual({ task: false, container: false });
});

test("no other replica stops while the first trial is away, until the deadline", () => {
  const scene = replicated(true, { progressDeadlineMs: 90_000 });
  const tasks = [live(scene, 1), live(scene, 2)];
  const [old, trial] = tasks.toSorted((a, b) => a.version - b.version);
  isolate(scene, present(trial, "it converts"), 50_000);
  expect(live(scene, old?.slot)).toMatchObject({ id: old?.id, version: 1, desired: "running" });
  isolate(scene, present(trial, "it converts"), 60_000);
  expect(live(scene, old?.slot).version).toBe(2);
});

test("an update of one replica waits for the node of its trial only until the deadline", () => {
  const scene = preparing(true, "at-least-one", 60_000);
  scene.kill("b");
  scene.world.pass(30_000);
  expect(rolloutOf(scene)?.state).toBe("running");
  scene.world.pass(30_000);
  expect(rolloutOf(scene)?.state).toBeUndefined();
});

test.for(["job-restart", "task-restart"])(
  "each deployment fails on a cut-off import, until a %s accepts the data",
  (kind) => {
    const keys = { progressDeadlineMs: 600_000 };
    const scene = preparing(false, "at-least-one");
    expect(outcomeAfter(scene, reboot)).toEqual([false, "failed", ["start-cut-off"]]);
    expect(scene.deploy(db("fail", keys))).toBe("unhealthy");
    // Another deadline makes a new version of the job, but keeps the task.
    expect(scene.deploy(db("fail", { progressDeadlineMs: 700_000 }))).toBe("unhealthy");
    expect(scene.conditions()[0]?.cause).toMatch(/a volume with a new name.*migrations again/);
    const { id } = live(scene);
    if (kind === "task-restart") scene.write({ kind, task: id });
    else scene.write({ kind: "job-restart", job: "j", service: "db", ifVersion: null });
    scene.write(jobPut("j", db("fail", keys)));
    scene.world.pass(20_000);
    finish(scene, live(scene));
    expect([scene.outcome(), scene.problems]).toEqual(["succeeded", []]);
  },
);

test("a cut-off import only warns once its task has started a third time", () => {
  const scene = preparing(false, "at-least-one");
  outcomeAfter(scene, reboot);
  outcomeAfter(scene, reboot);
  expect(live(scene).attempts).toBe(3);
  const again = db("fail", { progressDeadlineMs: 600_000 });
  expect([scene.deploy(again), scene.problems]).toEqual(["succeeded", ["start-cut-off"]]);
});
