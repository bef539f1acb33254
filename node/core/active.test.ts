import { expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { jobPut, serviceSpec } from "../../test/fixtures/cluster.ts";
import { replicas, ReplicaScene } from "../../test/fixtures/replica-scenes.ts";

function started(mayVote = false): ReplicaScene {
  const scene = new ReplicaScene("bcd", mayVote);
  expect(scene.deploy(replicas())).toBe("succeeded");
  return scene;
}

test("the name follows the check on every node, and no task restarts", () => {
  const scene = started();
  expect(["b", "c", "d"].map((name) => scene.behindName(name))).toEqual([[1], [1], [1]]);
  scene.primary = 3;
  scene.world.pass(1_500);
  expect(["b", "c", "d"].map((name) => scene.behindName(name))).toEqual([[3], [3], [3]]);
  expect(scene.tasks.map(({ attempts }) => attempts)).toEqual([1, 1, 1]);
  expect(scene.problems).toEqual([]);
});

test("a service without an active task becomes a problem after some seconds", () => {
  const scene = started();
  scene.world.pass(30_000);
  scene.primary = null;
  scene.world.pass(5_000);
  expect([scene.behindName("b"), scene.problems]).toEqual([[], []]);
  scene.world.pass(7_000);
  expect(scene.problems).toEqual(["none-active"]);
  scene.primary = 2;
  scene.world.pass(2_000);
  expect(scene.conditions().map(({ code }) => code)).not.toContain("none-active");
});

test("a deployment fails if no task becomes active", () => {
  const scene = new ReplicaScene();
  scene.primary = null;
  scene.write(jobPut("j", replicas()));
  scene.world.pass(50_000);
  expect(scene.deployment.outcome).toBe("in-progress");
  expect(scene.outcome()).toBe("none-active");
});

test("a service that needs a healthy one waits for its active task, but a deployment ends", () => {
  const scene = new ReplicaScene();
  const times = { intervalMs: null, timeoutMs: null, startPeriodMs: null, startIntervalMs: null };
  const db = replicas({ health: { test: ["CMD", "pass"], retries: null, ...times } });
  const needs = { service: "db", condition: "healthy", isRequired: true, restarts: false } as const;
  const app = (): string | undefined => scene.tasks.find(({ service }) => service === "app")?.state;
  scene.primary = null;
  scene.write(jobPut("j", db, serviceSpec("app", { dependsOn: [needs] })));
  scene.world.pass(30_000);
  expect([scene.outcome(), app()]).toEqual(["none-active", "preparing"]);
  scene.primary = 2;
  scene.world.until("it starts", () => app() === "running");
});

test("a replacement needs only the active replica, and does not wait for a broken one", () => {
  const scene = new ReplicaScene();
  const times = { intervalMs: null, timeoutMs: null, startPeriodMs: null, startIntervalMs: null };
  const db = replicas({ health: { test: ["CMD", "pass"], retries: null, ...times } });
  const needs = { service: "db", condition: "healthy", isRequired: true, restarts: false } as const;
  expect(scene.deploy(db, serviceSpec("app", { dependsOn: [needs] }))).toBe("succeeded");
  const app = () => scene.tasks.findLast(({ service }) => service === "app");
  scene.commands.set("db", "exit 1");
  const old = [present(app(), "it runs"), scene.replica(3)];
  for (const { id } of old.toReversed()) {
    scene.write({ kind: "task-stop", task: id });
    scene.world.pass(25_000);
  }
  expect(scene.replica(3).healthy).not.toBe(true);
  expect(app()).toMatchObject({ previous: old[0]?.id, state: "running" });
});

test.each([1, 2])("a lost primary keeps the name until slot %i is active", (next) => {
  const scene = started();
  const [lost, other, { id }] = [scene.placeOf(1), scene.placeOf(2), scene.replica(1)];
  scene.primary = null;
  scene.lose(lost);
  expect([scene.behindName(other), scene.behindName(other, lost)]).toEqual([[1], []]);
  scene.primary = next;
  scene.revive(lost);
  expect(scene.replica(1).id).toBe(id);
  expect(scene.behindName(other)).toEqual([next]);
});

test("a lost primary does not get the name back once another task was active", () => {
  const scene = started();
  const other = scene.placeOf(2);
  scene.lose(scene.placeOf(1));
  for (const primary of [2, null]) {
    scene.primary = primary;
    scene.world.pass(2_000);
    expect(scene.behindName(other)).toEqual(primary === null ? [] : [primary]);
  }
});

test("a task that starts again is passive until it has passed anew", () => {
  const scene = started();
  scene.machine(scene.placeOf(1)).crashTask(scene.replica(1).id);
  scene.world.settle();
  expect(scene.replica(1).isActive).toBeUndefined();
  scene.world.until("it is active", () => scene.replica(1).isActive === true);
  expect(scene.replica(1).attempts).toBe(2);
});

test("the active task stays behind the name while orch restarts on each node", () => {
  const scene = started(true);
  const watcher = scene.placeOf(2);
  for (const name of "abcd") {
    scene.machine(name).start();
    scene.machine(name).runEngine();
    for (let second = 0; second < 15; second++) {
      scene.world.pass(1_000);
      expect(scene.behindName(watcher)).toEqual([1]);
    }
  }
  scene.primary = 2;
  scene.world.pass(1_500);
  expect(scene.behindName(watcher)).toEqual([2]);
});
