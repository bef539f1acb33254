import { expect, test } from "vitest";
import { present } from "../../../lib/assert.ts";
import { idOf, serviceSpec } from "../../../test/fixtures/cluster.ts";
import type { Machine } from "../../../test/fixtures/node-world.ts";
import { Scene } from "../../../test/fixtures/scenes.ts";
import { OVERLAY_ON } from "../../../test/fixtures/overlay-facts.ts";

/** The only voter is `a`. An `at-most-one` task runs on `b`, and may be replaced on `a`. */
function leased(): { scene: Scene; a: Machine; b: Machine } {
  const scene = new Scene("b");
  scene.write({ kind: "node-availability", node: idOf("a"), availability: "cordoned" });
  expect(scene.deploy(serviceSpec("db", { partition: "at-most-one" }))).toBe("succeeded");
  scene.write({ kind: "node-availability", node: idOf("a"), availability: "active" });
  return { scene, a: scene.a, b: present(scene.world.machines.get(idOf("b")), "it has joined") };
}

function announce(machine: Machine): void {
  machine.deliver({ kind: "restarting" });
  machine.world.until("the answer", () => !machine.node.awaitsRestartLease);
  machine.world.settle();
}

function start(machine: Machine): void {
  machine.facts = { ...machine.facts, overlay: OVERLAY_ON };
  machine.start(machine.others.findLast((effect) => effect.kind === "lease")?.tasks);
  machine.runEngine();
}

/** When the machine's watchdog stops the task. */
function leaseEndMs({ others }: Machine): number {
  return others.findLast((effect) => effect.kind === "lease")?.tasks[0]?.untilMs ?? 0;
}

test.for([
  ["b", 45_000],
  ["b", 100_000],
  ["a", 45_000],
] as const)("a restart of %s that takes %i ms stops no leased task", ([name, awayMs]) => {
  const { scene, ...machines } = leased();
  const before = scene.tasks.map(({ id }) => ({ id, state: "running", attempts: 1, pause: null }));
  announce(machines[name]);
  scene.kill(name);
  scene.world.pass(awayMs);
  expect(leaseEndMs(machines.b)).toBeGreaterThan(scene.world.now);
  start(machines[name]);
  scene.world.pass(8_000);
  expect(scene.tasks.filter(({ node }) => node !== null)).toMatchObject(before);
});

test.for<[string, (scene: Scene) => void]>([
  ["stays away", () => undefined],
  ["is forgotten by a new manager", ({ a }) => start(a)],
  ["is removed", (scene) => scene.write({ kind: "node-remove", node: idOf("b"), force: true })],
])("if a restarting node %s, the replacement waits for its long lease", ([, happen]) => {
  const { scene, a, b } = leased();
  announce(b);
  scene.kill("b");
  happen(scene);
  scene.world.pass(leaseEndMs(b) + serviceSpec("db").stopGraceMs - scene.world.now);
  expect(a.machine.containers.size).toBe(0);
  scene.world.until("the replacement", () => a.machine.containers.size === 1);
  scene.world.until("the end of the lease", () => scene.tasks.every((task) => !task.restartLease));
});

test("a long lease ends on a node that is cut off", () => {
  const { scene, b } = leased();
  announce(b);
  scene.kill("a");
  start(b);
  scene.world.pass(119_000);
  expect(b.node.worker.running()).toBe(1);
  scene.world.pass(2_000);
  expect(b.node.worker.running()).toBe(0);
});
