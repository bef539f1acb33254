import { expect, test } from "vitest";
import { jobSchema } from "../../contract/jobs/jobs.ts";
import { present } from "../../lib/assert.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { serviceSpec } from "../../test/fixtures/cluster.ts";
import { DataScene } from "../../test/fixtures/data-scenes.ts";
import type { Machine } from "../../test/fixtures/node-world.ts";
import type { Scene } from "../../test/fixtures/scenes.ts";

const NAME = "j.redis:anonymous";
const COPIES = { protection: [{ target: null, copies: 1 }] };
const FREE = { protection: [{ target: null, copies: 0 }] };

/** Its image declares a volume that may be lost, and it stays off the manager's node. */
function redis(changes: Partial<ServiceSpec> = {}): ServiceSpec {
  const constraints = [{ attribute: "node.name", operator: "!=", value: "a" }] as const;
  return serviceSpec("redis", { image: "volume:1", constraints, ...FREE, ...changes });
}

/** Lets time pass. Then returns the node and the volume of each container that runs. */
function volumes({ world }: Scene, afterMs = 20_000): readonly string[] {
  world.pass(afterMs);
  return [...world.machines.values()].flatMap(({ isUp, facts, machine }) =>
    [...machine.containers.values()].flatMap(({ status, spec }) =>
      isUp && status.state === "running" ? `${facts.name} ${spec.volumesSinceMs}` : [],
    ),
  );
}

function begin(
  changes: Partial<ServiceSpec> = {},
  level?: number,
): {
  scene: DataScene;
  first: readonly string[];
  home: Machine;
  other: Machine;
} {
  const scene = new DataScene("bc", false, level);
  expect(scene.deploy(redis(changes))).toBe("succeeded");
  const workers = [...scene.world.machines.values()].filter((each) => each !== scene.a);
  const find = (count: number): Machine =>
    present(
      workers.find(({ machine }) => machine.containers.size === count),
      "one of them runs it",
    );
  return { scene, first: volumes(scene, 0), home: find(1), other: find(0) };
}

function powerOn(machine: Machine): void {
  for (const container of machine.machine.containers.values())
    container.status = {
      ...container.status,
      state: "exited",
      exitCode: 0,
      isInterrupted: true,
      finishedAtMs: machine.world.now,
    };
  machine.start();
  machine.runEngine();
}

function on({ facts }: Machine): unknown {
  return [expect.stringMatching(`^${facts.name} `)];
}

function warnings(scene: Scene): readonly string[] {
  return (
    jobSchema.parse(scene.read({ kind: "job", job: "j" })).dataWarnings?.map(({ code }) => code) ??
    []
  );
}

function drain(scene: Scene, { id }: Machine): void {
  scene.write({
    kind: "node-availability",
    node: id,
    availability: "draining",
  });
}

test("after two reboots, a slot is back on its first node, but not with its outdated volume", () => {
  const { scene, first, home, other } = begin();
  scene.kill(home.facts.name);
  const second = volumes(scene);
  expect(second).toEqual(on(other));
  powerOn(home);
  expect(volumes(scene)).toEqual(second);
  scene.kill(other.facts.name);
  const third = volumes(scene);
  expect(third).toEqual(on(home));
  expect(third).not.toEqual(first);
});

test("updates, failed updates and a stop keep the volume, also on the slot's second node", () => {
  const { scene, home } = begin();
  drain(scene, home);
  const second = volumes(scene);
  expect(scene.a.events.map(({ message }) => message)).toContain(
    "moves without its anonymous volume at /data",
  );
  scene.write({ kind: "node-availability", node: home.id, availability: "active" });
  expect(scene.deploy(redis({ image: "volume:2" }))).toBe("succeeded");
  expect(volumes(scene)).toEqual(second);
  for (const image of ["volume:3", "plain"]) {
    expect(scene.deploy(redis({ image, command: ["exit", "1"] }))).not.toBe("succeeded");
    expect(volumes(scene)).toEqual(second);
  }
  scene.write({ kind: "job-stop", job: "j", service: null });
  expect(volumes(scene)).toEqual([]);
  scene.write({ kind: "job-start", job: "j", service: null });
  expect(volumes(scene)).toEqual(second);
});

test("a slot whose move fails returns to its volume", () => {
  const { scene, first, home, other } = begin({ update: { order: "stop-first" } });
  const { containers } = other.machine;
  containers.set = (id, container) =>
    Map.prototype.set.call(
      containers,
      id,
      Object.assign(container, { spec: { ...container.spec, command: ["exit", "1"] } }),
    );
  const [before] = scene.tasks;
  drain(scene, home);
  scene.world.until("it has returned", () =>
    scene.tasks.some(
      ({ id, node, state }) => id !== before?.id && node === home.id && state === "running",
    ),
  );
  expect(volumes(scene, 0)).toEqual(first);
});

test("a task that has kept running on a cut off node keeps its volume, also for the next update", () => {
  const { scene, first, home, other } = begin();
  scene.kill(home.facts.name);
  expect(volumes(scene)).toEqual(on(other));
  home.isUp = true;
  expect(volumes(scene)).toEqual(first);
  scene.deploy(redis({ image: "volume:2" }));
  expect(volumes(scene)).toEqual(first);
});

test("with copies, the slot stays with its data in a drain, and waits for it in a reboot", () => {
  const { scene, first, home } = begin(COPIES);
  drain(scene, home);
  expect(volumes(scene)).toEqual(first);
  expect(
    JSON.stringify([scene.a.events, scene.read({ kind: "drain", node: home.id })]),
  ).not.toContain("its anonymous volume");
  scene.write({ kind: "node-availability", node: home.id, availability: "active" });
  scene.kill(home.facts.name);
  expect(volumes(scene)).toEqual([]);
  expect(scene.tasks.at(-1)?.message).toMatchObject({ code: "data-elsewhere", volume: NAME });
  powerOn(home);
  expect(volumes(scene)).toEqual(first);
  scene.deploy(redis({ ...COPIES, image: "volume:2" }));
  expect([...home.machine.containers.values()].at(-1)?.spec.usedAnonymous).toEqual(["/data"]);
});

test("a forgotten volume does not bring back an even older one", () => {
  const { scene, first, home, other } = begin();
  drain(scene, home);
  expect(volumes(scene)).toEqual(on(other));
  scene.write({ kind: "node-availability", node: home.id, availability: "active" });
  scene.deploy(redis(COPIES));
  scene.kill(other.facts.name);
  expect(volumes(scene)).toEqual([]);
  scene.write({ kind: "volume-forget", volume: NAME, slot: 1 });
  expect(volumes(scene)).toEqual(on(home));
  expect(volumes(scene, 0)).not.toEqual(first);
});

test("the record goes with the last anonymous volume, and other tasks report nothing", () => {
  const { scene } = begin(COPIES);
  expect(scene.a.node.replica.state.volumes.size).toBe(1);
  scene.deploy(redis({ ...COPIES, image: "plain" }), serviceSpec("web"));
  expect(scene.a.node.replica.state.volumes.size).toBe(0);
  expect(scene.tasks.find(({ service }) => service === "web")).not.toHaveProperty("anonymous");
});

test("only a recovery that cannot work is warned of, and no setting restarts a task", () => {
  const { scene } = begin({ protection: undefined });
  expect(warnings(scene)).toEqual([]);
  scene.deploy(redis());
  scene.deploy(
    redis({ protection: [{ target: null, copies: 1, recover: { afterMs: 0, maxAgeMs: 1e7 } }] }),
  );
  expect(warnings(scene)).toEqual(["no-recovery"]);
  expect(scene.tasks).toHaveLength(1);
});

/** Returns the node and the `sinceMs` of the abandoned volumes, in the form of `volumes`. */
function abandoned(scene: Scene): readonly string[] {
  return [...scene.a.node.replica.state.keptData.values()].flatMap(({ nodeName, parts: [part] }) =>
    part?.kind === "anonymous" ? `${nodeName} ${part.sinceMs}` : [],
  );
}

test("each volume that a slot leaves is listed, but never the one that it uses", () => {
  const { scene, first, home, other } = begin();
  scene.kill(home.facts.name);
  const second = volumes(scene);
  expect(abandoned(scene)).toEqual(first);
  home.isUp = true;
  expect(volumes(scene)).toEqual(first);
  expect(abandoned(scene)).toEqual(second);
  drain(scene, home);
  expect(volumes(scene)).toEqual(on(other));
  expect(abandoned(scene)).toEqual([...second, ...first]);
});

test("finalizing lists the volumes that were left before, and a recovery reads them", () => {
  const { scene, first, home } = begin({ protection: undefined }, 4);
  drain(scene, home);
  const second = volumes(scene);
  scene.write({ kind: "node-availability", node: home.id, availability: "active" });
  scene.finalize();
  expect(abandoned(scene)).toEqual(first);
  const { generation, parts } = present([...scene.a.node.replica.state.keptData.values()][0], "");
  const request = { kind: "recover", volume: NAME, slot: 1, node: home.id, generation } as const;
  scene.write({
    kind: "data-request",
    request: { ...request, despiteOwner: true },
    isScheduled: false,
  });
  scene.world.until("it has an order", () => home.dataOrders.length > 0);
  expect(home.dataOrders).toMatchObject([
    { kind: "stage", generation: null, origins: [{ part: parts[0] }] },
  ]);
  expect(volumes(scene)).toEqual([second[0]?.replace(/^\w+/, home.facts.name)]);
});

test("a volume that is forgotten with its node is listed", () => {
  const { scene, first, home, other } = begin({ protection: undefined });
  scene.kill(home.facts.name);
  expect(volumes(scene)).toEqual([]);
  scene.write({ kind: "volume-forget", volume: NAME, slot: 1 });
  expect([volumes(scene), abandoned(scene)]).toEqual([on(other), first]);
});
