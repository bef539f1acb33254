import { expect, test } from "vitest";
import { drainView } from "../node/core/views/nodes/maintenance.ts";
import { jobSchema } from "../contract/jobs/jobs.ts";
import { present } from "../lib/assert.ts";
import type { ServiceSpec } from "../state/spec.ts";
import { isUp } from "../state/tasks/task.ts";
import { jobPut, serviceSpec, TestCluster } from "../test/fixtures/cluster.ts";
import { members, replicas, ReplicaScene } from "../test/fixtures/replica-scenes.ts";
import { IndexedMap } from "../state/collections/indexed-map.ts";
import { holdOn } from "../state/data/disruption.ts";
import type { NodeId } from "../state/ids.ts";
import type { NodeRecord } from "../state/nodes/node-record.ts";
import { NEVER } from "../test/fixtures/scenes.ts";

const STOP_FIRST = { update: { order: "stop-first", parallelism: 0 } } as const;
const NEXT = { image: "nginx:2" } as const;

function started(service: ServiceSpec, workers = "bcd"): ReplicaScene {
  const scene = new ReplicaScene(workers);
  expect(scene.deploy(service)).toBe("succeeded");
  return scene;
}

function drain(scene: ReplicaScene, slots: readonly number[], more: object = {}): void {
  for (const node of slots.map((slot) => scene.nodeOf(slot)))
    scene.manager.write(
      { kind: "node-availability", node, availability: "draining", ...more },
      node,
    );
}

/** Lets the replica end, and end again at each start. */
function sicken(scene: ReplicaScene, slot: number): void {
  const { machine } = scene.machine(scene.placeOf(slot));
  const container = present(machine.containers.get(scene.replica(slot).id), "it has a container");
  Object.assign(container, { spec: { ...container.spec, command: ["missing"] } });
  scene.machine(scene.placeOf(slot)).crashTask(scene.replica(slot).id);
  scene.world.settle();
}

test.each([
  ["with data", members({ update: { parallelism: 0 } })],
  ["that starts first", replicas({ update: { parallelism: 2 } })],
])("an update of a service %s takes the active replica last", (_name, service) => {
  const scene = started(service);
  scene.write(jobPut("j", { ...service, ...NEXT }));
  expect(scene.watch(60_000)).toEqual([2, 3, 1]);
  expect(scene.outcome()).toBe("succeeded");
});

test("a restart takes last the replica that is active by then", () => {
  const scene = started(members());
  scene.write({ kind: "job-restart", job: "j", service: "db", ifVersion: null });
  scene.world.until("the turn of 2", () => scene.replica(2).trial === "alone");
  scene.primary = 3;
  expect(scene.watch(60_000)).toEqual([1, 3]);
});

test("an update takes an unhealthy replica first", () => {
  const scene = started(members());
  sicken(scene, 3);
  const { id } = scene.replica(3);
  scene.write(jobPut("j", members(NEXT)));
  scene.world.until("a new task", () => scene.replica(3).id !== id);
  expect(scene.watch(60_000)).toEqual([2, 1]);
  expect(scene.outcome()).toBe("succeeded");
});

test("an update replaces an active replica that never becomes healthy", () => {
  const scene = started(members());
  const { machine } = scene.machine(scene.placeOf(1));
  const container = present(machine.containers.get(scene.replica(1).id), "it has a container");
  container.status = { ...container.status, health: "starting" };
  machine.listener?.(container.status, container.owner);
  scene.world.pass(2_000);
  expect(scene.replica(1)).toMatchObject({ healthy: false, isActive: true });
  scene.write(jobPut("j", members(NEXT)));
  expect(scene.watch(60_000)).toEqual([1, 2, 3]);
});

test("a replica that has failed one check holds a drain, and is not restarted", () => {
  const scene = started(members(), "bcde");
  scene.check(3, "fails");
  expect(scene.problems).toEqual(["replica-faltering"]);
  drain(scene, [2], { withData: true });
  expect(scene.watch(30_000)).toEqual([]);
  const drained = scene.nodeOf(2);
  scene.check(3, "passes");
  scene.watch(60_000);
  expect(scene.replica(3)).toMatchObject({ attempts: 1, message: "" });
  expect([scene.nodeOf(2) === drained, scene.problems]).toEqual([false, []]);
});

test("an update takes a faltering replica first", () => {
  const scene = started(members());
  scene.check(3, "fails");
  const { id } = scene.replica(3);
  scene.write(jobPut("j", members(NEXT)));
  scene.world.until("a new task", () => scene.replica(3).id !== id);
  expect(scene.watch(60_000)).toEqual([2, 1]);
});

test("standbys that falter in a failover pause an update, which then succeeds", () => {
  const scene = started(members());
  scene.write(jobPut("j", members(NEXT)));
  scene.world.until("2 is on trial", () => scene.replica(2).version > 1 && isUp(scene.replica(2)));
  for (const slot of [2, 3]) scene.check(slot, "fails");
  expect(scene.watch(200_000)).toEqual([]);
  for (const slot of [2, 3]) scene.check(slot, "passes");
  expect(scene.watch(60_000).at(-1)).toBe(1);
  expect(scene.outcome()).toBe("succeeded");
});

test("a faltering primary keeps its name, and an update waits for it", () => {
  const scene = started(members());
  scene.check(1, "fails");
  scene.write(jobPut("j", members(NEXT)));
  expect(scene.watch(20_000)).toEqual([]);
  expect(scene.behindName("b")).toEqual([1]);
});

test("one failed check counts from when a service becomes a replica set", () => {
  const { active: _none, ...quorum } = members();
  const { startsEmptyAfterMs: _never, ...plain } = quorum;
  const scene = started(plain);
  const before = scene.replica(3);
  scene.check(3, "fails");
  expect(scene.problems).toEqual([]);
  expect(scene.deploy(quorum)).toBe("succeeded");
  expect([scene.problems, scene.replica(3).id]).toEqual([["replica-faltering"], before.id]);
});

test("without an active check, an update waits for a missing replica, and says so", () => {
  const { active: _none, ...quorum } = members();
  const scene = started(quorum);
  const lost = scene.placeOf(3);
  scene.lose(lost);
  scene.write(jobPut("j", { ...quorum, ...NEXT }));
  expect(scene.watch(90_000).filter((slot) => slot !== 3)).toEqual([]);
  const [service] = jobSchema.parse(scene.read({ kind: "job", job: "j" })).services;
  expect(service?.rollout?.message).toContain("waits for j.db.3 to be healthy");
  scene.revive(lost);
  scene.watch(60_000);
  expect(scene.outcome()).toBe("succeeded");
});

test("an update takes no replica while the machine of another one shuts down", () => {
  const scene = started(members());
  const facts = { isShuttingDown: true } as const;
  scene.machine(scene.placeOf(3)).deliver({ kind: "new-facts", facts });
  scene.world.until("it is known", () => {
    const { nodes } = scene.manager.node.replica.state;
    return nodes.get(scene.nodeOf(3))?.shutdown !== undefined;
  });
  scene.write(jobPut("j", members(NEXT)));
  expect(scene.watch(20_000).filter((slot) => slot !== 3)).toEqual([]);
});

test("a passive replica that has nowhere to move does not hold up the active one", () => {
  const service = replicas({ ...STOP_FIRST, maxPerNode: 1 });
  const scene = started(service);
  scene.write(jobPut("j", { ...service, ...NEXT }));
  scene.world.until("2 is updated", () => scene.replica(2).promotedAtMs !== undefined);
  drain(scene, [2]);
  expect(scene.outcome()).toBe("succeeded");
});

test("a replica that is reinstated, or whose machine is told to reboot, does not count", () => {
  const times = { intervalMs: null, timeoutMs: null, startPeriodMs: null, startIntervalMs: null };
  const scene = started(members({ health: { test: ["CMD", "pass"], retries: null, ...times } }));
  const { state } = scene.manager.node.replica;
  const [task, other] = [scene.replica(2), scene.replica(3)];
  const holdWith = (changes: object, ofNodes: (id: NodeId) => object = () => ({})): unknown => {
    const slots = new Map(state.slotsOfJob("j").get("db")).set(3, [{ ...other, ...changes }]);
    const nodes = new IndexedMap<NodeId, NodeRecord>();
    for (const [id, node] of state.nodes) nodes.set(id, { ...node, ...ofNodes(id) });
    const { jobs, tasks, volumes, dataOperations, keptData, backupTargets } = state;
    const tables = { jobs, tasks, volumes, dataOperations, keptData, backupTargets, nodes };
    const { clones, takeOvers, mirrorSets, dateOffsetMs, featureLevel } = state;
    const others = {
      clones,
      takeOvers,
      mirrorSets,
      dateOffsetMs,
      featureLevel,
      deploymentOf: () => undefined,
    };
    const ofJob = { tasksOfJob: () => [], slotsOfJob: () => new Map([["db", slots]]) };
    return holdOn({ ...tables, ...others, ...ofJob }, task)?.slot;
  };
  expect(holdWith({})).toBeUndefined();
  expect(holdWith({ healthy: null, reinstatedIndex: 9 })).toBe(3);
  expect(holdWith({}, (id) => (id === other.node ? { reboot: { phase: "rebooting" } } : {}))).toBe(
    3,
  );
  expect(holdWith({}, () => ({ shutdown: { phase: "moving" } }))).toBeUndefined();
});

function withStep(image: string): readonly ServiceSpec[] {
  const needs = { condition: "started", isRequired: true, restarts: false } as const;
  const command = ["exit", "0"];
  return [
    serviceSpec("migrate", {
      ...NEVER,
      image,
      command,
      dependsOn: [{ ...needs, service: "db" }],
    }),
    serviceSpec("web", { dependsOn: [{ ...needs, service: "migrate", condition: "completed" }] }),
  ];
}

test("a new step waits for the whole update of a replica set", () => {
  const db = members({ update: { delayMs: 45_000 } });
  const scene = new ReplicaScene();
  expect(scene.deploy(db, ...withStep("m:1"))).toBe("succeeded");
  scene.write(jobPut("j", { ...db, ...NEXT }, ...withStep("m:2")));
  const hasRun = (): boolean =>
    scene.tasks.some(({ spec, startedAtMs }) => spec.image === "m:2" && startedAtMs !== null);
  scene.world.pass(80_000);
  expect(hasRun()).toBe(false);
  scene.world.until("it runs", hasRun);
});

test("a failed update goes back without touching the other replicas", () => {
  const scene = started(members());
  const ids = [1, 3].map((slot) => scene.replica(slot).id);
  expect(scene.deploy(members({ command: ["exit", "1"] }))).toBe("update-rolled-back");
  scene.watch(30_000);
  expect([1, 3].map((slot) => scene.replica(slot).id)).toEqual(ids);
  expect(scene.tasks.filter(isUp)).toHaveLength(3);
});

test.each([
  ["plain", replicas(STOP_FIRST), {}],
  ["with data", members(), { withData: true }],
])("two drains at once (%s) take one replica after the other", (_name, service, more) => {
  const scene = started(service, "bcdef");
  const drained = [scene.nodeOf(1), scene.nodeOf(2)];
  drain(scene, [2, 1], more);
  const before = scene.replica(1).id;
  scene.world.until(
    "2 has moved",
    () => !drained.includes(scene.replica(2).node ?? scene.nodeOf(1)),
  );
  expect([scene.replica(1).id, isUp(scene.replica(1))]).toEqual([before, true]);
  expect(scene.watch(60_000)).toEqual([1]);
  expect(
    scene.tasks.filter((task) => isUp(task) && !drained.some((id) => id === task.node)),
  ).toHaveLength(3);
});

test("a drain with data beside an update takes no second replica", () => {
  const scene = started(members(), "bcde");
  const drained = scene.nodeOf(3);
  scene.write(jobPut("j", members(NEXT)));
  drain(scene, [3], { withData: true });
  expect(scene.watch(90_000).at(-1)).toBe(1);
  expect([scene.outcome(), scene.nodeOf(3) === drained]).toEqual(["succeeded", false]);
});

test("a drain says for which replica it waits, and force ends that wait at its deadline", () => {
  const scene = started(members({ startsEmptyAfterMs: 3_600_000 }));
  scene.lose(scene.placeOf(3));
  drain(scene, [2], { availability: "forced" });
  expect(scene.watch(170_000)).toEqual([]);
  const { state } = scene.manager.node.replica;
  const view = drainView(state, present(state.nodes.get(scene.nodeOf(2)), "it is a member"));
  expect(view.tasks[0]?.message).toContain("waits for j.db.3 to be healthy");
  scene.world.pass(15_000);
  expect(scene.tasks.filter(isUp).map(({ slot }) => slot)).toEqual([1]);
});

test.each([[[1]], [[1, 3]], [[1, 2, 3]]])(
  "a plan from before an update leaves the replicas %j, which have started since, to that update",
  (slots) => {
    const cluster = new TestCluster();
    cluster.admit("b", "c", "d");
    cluster.put("j", replicas());
    cluster.pass();
    cluster.put("j", replicas(NEXT));
    const { actions } = cluster.plan(100);
    expect(actions.filter(({ kind }) => kind === "stop")).toHaveLength(3);
    for (const slot of slots) cluster.report(cluster.task("j", "db", slot), "running");
    cluster.put("j", replicas({ image: "nginx:3" }));
    cluster.apply({ kind: "plan", actions });
    expect(cluster.live("j").filter(isUp)).toHaveLength(slots.length);
  },
);

test.each(["forced", "draining", "cordoned", "active"] as const)(
  "a late plan of a forced drain takes no second replica from a node that is now %s",
  (availability) => {
    const cluster = new TestCluster();
    cluster.admit("b", "c", "d");
    cluster.put("j", members());
    cluster.pass();
    for (const slot of [1, 2, 3]) cluster.report(cluster.task("j", "db", slot), "running");
    const node = present(cluster.task("j", "db", 2).node, "the task has a node");
    cluster.apply({ kind: "node-availability", node, availability: "forced" });
    const { actions } = cluster.plan(100);
    expect(actions.filter(({ kind }) => kind === "stop")).toHaveLength(1);
    cluster.apply({ kind: "node-availability", node, availability });
    cluster.report(cluster.task("j", "db", 1), "failed");
    cluster.apply({ kind: "plan", actions });
    expect(cluster.live("j").filter(isUp)).toHaveLength(2);
  },
);
