import { expect, test } from "vitest";
import type { ServiceSpec } from "../../state/spec.ts";
import { HANDOVER_MS } from "../../state/tasks/maintenance.ts";
import { idOf, jobPut, serviceSpec } from "../../test/fixtures/cluster.ts";
import { database } from "../../test/fixtures/data-scenes.ts";
import { VOLUME } from "../../test/fixtures/maintenance.ts";
import { Power } from "../../test/fixtures/reboot-scenes.ts";
import { members, ReplicaScene } from "../../test/fixtures/replica-scenes.ts";
import { NEVER, Scene } from "../../test/fixtures/scenes.ts";

const SOON_MS = 10_000;

function running(...services: readonly ServiceSpec[]): { scene: Scene; power: Power } {
  const scene = new Scene("bc", true);
  const power = new Power(scene);
  expect(scene.deploy(...services)).toBe("succeeded");
  return { scene, power };
}

function on(name: string): Partial<ServiceSpec> {
  return { constraints: [{ attribute: "node.name", operator: "==", value: name }] };
}

function containersOn(power: Power, name: string): readonly string[] {
  const all = [...power.machine(name).machine.containers.values()];
  return all.filter(({ status }) => status.state === "running").map(({ spec }) => spec.service);
}

test("a manager hands over its role and its replica, and gets the replica back", () => {
  const { scene, power } = running(serviceSpec("web", { replicas: 3 }));
  const tookMs = power.shutDown("a", () =>
    expect(Array.from("abc").flatMap((name) => containersOn(power, name)).length).toBeGreaterThan(
      2,
    ),
  );
  expect(tookMs).toBeLessThan(HANDOVER_MS);
  expect(power.places("web")).toMatch(/^b[bc]c$/);
  scene.world.pass(30_000);
  power.boot("a");
  scene.world.until("the replicas are spread", () => power.places("web") === "abc");
  expect(scene.tasks.filter(({ state }) => state === "lost")).toEqual([]);
  expect(scene.manager.node.replica.state.nodes.get(idOf("a"))?.downs).toBe(0);
});

test("`rebalance: off` keeps replicas where the reboot has put them", () => {
  const { scene, power } = running(serviceSpec("web", { replicas: 3, rebalance: "off" }));
  power.shutDown("c");
  power.boot("c");
  scene.world.pass(120_000);
  expect(power.places("web")).toMatch(/^a[ab]b$/);
});

test("after a crash, replicas return only when the machine has stayed up", () => {
  const { scene, power } = running(serviceSpec("web", { replicas: 3 }));
  scene.kill("c");
  power.machine("c").machine.containers.clear();
  power.machine("c").image = { ...power.machine("c").image, worker: null };
  scene.world.pass(30_000);
  power.boot("c");
  scene.world.pass(50_000);
  expect(power.places("web")).not.toContain("c");
  scene.world.until("the replicas are spread", () => power.places("web") === "abc");
});

test("tasks with data stop last, never fail, and return to their machine", () => {
  const data = (name: string) => ({ ...on("b"), ...NEVER, volumes: [{ ...VOLUME, name }] });
  const dependsOn = [
    { service: "db", condition: "started", isRequired: true, restarts: false },
  ] as const;
  const { scene, power } = running(
    serviceSpec("db", data("db")),
    serviceSpec("queue", { ...data("queue"), dependsOn }),
    serviceSpec("web", on("b")),
  );
  const seen = new Set<string>();
  const tookMs = power.shutDown("b", () => seen.add(containersOn(power, "b").toSorted().join()));
  expect([...seen]).toEqual(["db,queue,web", "db,queue", "db", ""]);
  expect(tookMs).toBeLessThan(SOON_MS);
  scene.world.pass(30_000);
  expect(scene.tasks.filter(({ state }) => state === "failed")).toEqual([]);
  power.boot("b");
  scene.world.until("all return", () => containersOn(power, "b").length === 3);
  scene.world.until("health", () => scene.conditions().length === 0);
});

test.for([
  ["anonymous volumes", { image: "volume:1" }],
  ["replace_after", { replaceAfterMs: 600_000 }],
] as const)("a task with %s does not move", ([, changes]) => {
  const { scene, power } = running(serviceSpec("web", { replicas: 3, ...changes }));
  expect(power.shutDown("c")).toBeLessThan(SOON_MS);
  expect(scene.tasks).toHaveLength(3);
});

test.for(["cordoned", "draining"] as const)("a node stays %s after its reboot", (availability) => {
  const { scene, power } = running(serviceSpec("web", { replicas: 3 }));
  scene.write({ kind: "node-availability", node: idOf("c"), availability });
  power.shutDown("c");
  power.boot("c");
  scene.world.pass(120_000);
  const record = scene.manager.node.replica.state.nodes.get(idOf("c"));
  expect([record?.availability, record?.shutdown]).toEqual([availability, undefined]);
  expect(power.places("web")).toMatch(/^a[ab]b$/);
});

test("a replacement that never gets healthy delays the shutdown only until the limit", () => {
  const { scene, power } = running(serviceSpec("web", { replicas: 3 }));
  for (const name of "ab") power.machine(name).isEngineHung = true;
  const tookMs = power.shutDown("c");
  expect(tookMs).toBeGreaterThanOrEqual(HANDOVER_MS);
  expect(tookMs).toBeLessThan(HANDOVER_MS + SOON_MS);
  expect(containersOn(power, "c")).toEqual([]);
  expect(scene.tasks).toHaveLength(4);
});

test("machines that shut down together do not wait for each other", () => {
  const { scene, power } = running(serviceSpec("web", { replicas: 3 }));
  power.machine("b").deliver({ kind: "new-facts", facts: { isShuttingDown: true } });
  for (const name of "ac") power.machine(name).isEngineHung = true;
  scene.world.until("a replacement", () => scene.tasks.length === 4);
  for (const name of "ac") power.machine(name).isEngineHung = false;
  expect(power.shutDown("abc")).toBeLessThan(SOON_MS);
  expect(Array.from("abc").flatMap((name) => containersOn(power, name))).toEqual([]);
});

test("a node without a quorum stops its tasks soon", () => {
  const { scene, power } = running(serviceSpec("web", { replicas: 3 }));
  scene.kill("a", "b");
  expect(power.shutDown("c")).toBeLessThan(SOON_MS);
  expect(containersOn(power, "c")).toEqual([]);
});

test("a single machine stops its tasks at once, and starts the same ones after its boot", () => {
  const scene = new Scene();
  const power = new Power(scene);
  scene.write(jobPut("j", serviceSpec("web", { replicas: 2 })));
  expect(scene.outcome()).toBe("succeeded");
  expect(power.shutDown("a")).toBeLessThan(2_000);
  power.boot("a");
  scene.world.pass(30_000);
  expect(containersOn(power, "a")).toEqual(["web", "web"]);
  expect(scene.tasks.map(({ moving }) => moving)).toEqual([undefined, undefined]);
});

const RECOVER = { copies: 1, recover: { afterMs: 10_000, maxAgeMs: 3_600_000 } };

test.for([
  ["a recovery from a copy", database(RECOVER, { partition: "at-most-one" })],
  ["an empty start", members({ startsEmptyAfterMs: 10_000 })],
] as const)("%s waits for the boot after a shutdown, but not for ever", ([, spec]) => {
  const scene = new ReplicaScene("bcde");
  const power = new Power(scene);
  if (spec.active === undefined) scene.startOnB(spec);
  else scene.deploy(spec);
  const { state } = scene.manager.node.replica;
  const [slot, name] = [spec.replicas, scene.placeOf(spec.replicas)];
  const hasStayed = () => state.volumes.get(`j_files.${slot}`)?.nodeName === name;
  power.shutDown(name);
  scene.world.pass(120_000);
  expect(hasStayed()).toBe(true);
  scene.world.pass(520_000);
  expect(hasStayed()).toBe(false);
});
