import { describe, expect, it } from "vitest";
import { isPlaced } from "./obstacles.ts";
import { runsOn } from "../../conditions/reboots.ts";
import { present } from "../../lib/assert.ts";
import { EMPTYING_MS, HANDOVER_MS } from "../../state/tasks/maintenance.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { idOf, nodeFacts, serviceSpec, TestCluster } from "../../test/fixtures/cluster.ts";
import {
  allOnA,
  places,
  runFor,
  setAvailability,
  VOLUME,
} from "../../test/fixtures/maintenance.ts";
import { awaits, ONCE } from "../../test/fixtures/release-cluster.ts";
import { schedule } from "../schedule.ts";
import { hasHandedOver } from "./shutdown.ts";
import { isUp } from "../../state/tasks/task.ts";

const ON_SSD = [{ attribute: "node.labels.disk", operator: "==", value: "ssd" }] as const;
const NO_RESTART = { ...serviceSpec("s").restart, condition: "none" } as const;
const RETRIED = { restart: { ...NO_RESTART, condition: "on-failure" } } as const;
const BOUND: readonly (readonly [string, Partial<ServiceSpec>])[] = [
  ["data", { volumes: [VOLUME] }],
  ["data and no restarts", { volumes: [VOLUME], restart: NO_RESTART }],
  ["a constraint", { constraints: ON_SSD }],
];

function label(cluster: TestCluster, name: string, disk: string | null): void {
  cluster.apply({ kind: "node-labels", node: idOf(name), labels: { disk }, datacenter: null });
}

describe.each(["draining", "forced", "leave"] as const)("a node is emptied (%s)", (way) => {
  function emptied(...services: readonly ServiceSpec[]): TestCluster {
    return empty(allOnA(...services));
  }

  function empty(cluster: TestCluster): TestCluster {
    if (way === "leave") cluster.apply({ kind: "node-leave", node: idOf("a"), force: false });
    else setAvailability(cluster, "a", way);
    return cluster;
  }

  it.each([{}, { restart: NO_RESTART }])("start-first, one task at a time: %j", (changes) => {
    const cluster = emptied(serviceSpec("s", { replicas: 3, ...changes }));
    runFor(cluster, 60, () => {
      expect(cluster.live("j").filter(isUp).length).toBeGreaterThanOrEqual(3);
      expect(cluster.live("j").filter((task) => task.desired === "running").length).toBeLessThan(5);
    });
    expect(places(cluster)).toBe("bbb");
  });

  it("and an at-most-one task never runs twice", () => {
    const cluster = emptied(serviceSpec("s", { partition: "at-most-one" }));
    runFor(cluster, 30, () => expect(places(cluster)).not.toBe("ab"));
    expect(places(cluster)).toBe("b");
  });

  it.each([{}, { restart: NO_RESTART }])("and a sidecar follows its primary: %j", (changes) => {
    const sidecar = serviceSpec("s", { ...changes, options: { networkMode: "service:vpn" } });
    const cluster = emptied(serviceSpec("vpn"), sidecar);
    runFor(cluster, 30);
    expect(places(cluster)).toBe("bb");
  });

  it.each(["complete", "failed"] as const)("and work that is %s before its stop ends", (end) => {
    const cluster = new TestCluster();
    cluster.admit("a");
    cluster.put("j", serviceSpec("s", { restart: NO_RESTART, partition: "at-most-one" }));
    runFor(cluster, 10);
    cluster.admit("b");
    const task = empty(cluster).task("j", "s", 1);
    const retires = () => cluster.plan(1_000).actions.some(({ kind }) => kind === "retire");
    for (let passes = 0; passes < 20 && !retires(); passes++) runFor(cluster, 1);
    const { actions } = cluster.plan(1_000);
    expect(actions).toContainEqual(expect.objectContaining({ kind: "retire", task: task.id }));
    cluster.report(task, end, { exitCode: Number(end === "failed") });
    cluster.apply({ kind: "plan", actions });
    runFor(cluster, 30);
    expect(cluster.task("j", "s", 1)).toMatchObject({ id: task.id, state: end });
  });

  it.each([1, 2])("and a migration is neither interrupted nor doubled in start %i", (attempts) => {
    const cluster = emptied(serviceSpec("s", RETRIED), serviceSpec("web", awaits("s")));
    const task = cluster.task("j", "s", 1);
    cluster.report(task, "running", { attempts });
    const steps = () => cluster.state.tasksOfSlot("j", "s", 1);
    runFor(cluster, 30, () => expect(steps()).toMatchObject([{ id: task.id, desired: "running" }]));
    cluster.report(task, "complete", { exitCode: 0 });
    runFor(cluster, 30);
    expect([steps().length, places(cluster)]).toEqual([1, "b"]);
  });

  it.each([null, "start-first"] as const)("and a failing migration moves alone: %s", (order) => {
    const step = serviceSpec("s", { ...RETRIED, ...(order && { update: { order } }) });
    const cluster = emptied(step, serviceSpec("web", awaits("s")));
    cluster.report(cluster.task("j", "s", 1), "running", { attempts: 5, isFailing: true });
    const steps = () => cluster.state.tasksOfSlot("j", "s", 1).filter(isUp);
    runFor(cluster, 30, () => expect(steps().length).toBeLessThan(2));
    expect(steps()).toMatchObject([{ node: idOf("b") }]);
  });

  it("and a migration whose tries fail slowly moves between two of them", () => {
    const cluster = emptied(serviceSpec("s", RETRIED), serviceSpec("web", awaits("s")));
    const nodesAfter = (attempts: number, pause: "restart" | null) => {
      cluster.report(cluster.task("j", "s", 1), "running", { attempts, pause });
      for (let pass = 0; pass < 5; pass++) cluster.pass();
      return cluster.state
        .tasksOfSlot("j", "s", 1)
        .filter(isPlaced)
        .map(({ node }) => node);
    };
    expect([nodesAfter(2, "restart"), nodesAfter(3, null)]).toEqual([[idOf("a")], [idOf("a")]]);
    expect(nodesAfter(3, "restart")).not.toContain(idOf("a"));
    runFor(cluster, 30);
    expect(cluster.task("j", "s", 1)).toMatchObject({ node: idOf("b"), state: "running" });
  });

  it("and such a migration also moves if its pause ends after one pass", () => {
    const cluster = emptied(serviceSpec("s", RETRIED), serviceSpec("web", awaits("s")));
    const task = cluster.task("j", "s", 1);
    cluster.report(task, "running", { attempts: 3, pause: "restart" });
    cluster.pass();
    cluster.report(task, "running", { attempts: 4, pause: null });
    runFor(cluster, 30);
    expect(cluster.live("j").filter(({ service }) => service === "s")).toMatchObject([
      { node: idOf("b") },
    ]);
  });

  it.each(BOUND)("and a task with %s stops only by force", (_, changes) => {
    const cluster = emptied(serviceSpec("s", changes));
    runFor(cluster, 20);
    expect(places(cluster)).toBe(way === "draining" ? "a" : "-");
    setAvailability(cluster, "a", "active");
    runFor(cluster, 20);
    expect(places(cluster)).toBe(way === "leave" ? "-" : "a");
  });

  it("and a task whose replacement never starts stops only by force, and late", () => {
    const cluster = emptied(serviceSpec("s"));
    const { id } = cluster.task("j", "s", 1);
    const desiredAfter = (waitMs: number): string | undefined => {
      cluster.now += waitMs;
      for (let pass = 0; pass < 5; pass++) cluster.pass();
      return cluster.state.tasks.get(id)?.desired;
    };
    expect([desiredAfter(0), desiredAfter(EMPTYING_MS - 1)]).toEqual(["running", "running"]);
    expect(desiredAfter(1)).toBe(way === "draining" ? "running" : "stopped");
  });
});

it.each([1, 2, 3, 5])("a drain that is cancelled after %i s begins no further move", (seconds) => {
  const cluster = allOnA(serviceSpec("s", { replicas: 3 }));
  setAvailability(cluster, "a", "draining");
  runFor(cluster, seconds);
  setAvailability(cluster, "a", "active");
  runFor(cluster, 60, () => expect(cluster.live("j").filter(isUp).length).toBeGreaterThan(2));
  expect(places(cluster)).toMatch(/^aa[ab]$/);
  expect(cluster.live("j").filter(({ moving }) => moving !== undefined)).toEqual([]);
});

it("a cordoned node keeps its tasks, and gets no new ones", () => {
  const cluster = allOnA(serviceSpec("s"));
  setAvailability(cluster, "a", "cordoned");
  cluster.put("j", serviceSpec("s", { replicas: 4 }));
  runFor(cluster, 20);
  expect(places(cluster)).toBe("abbb");
});

it.each(BOUND)("a task with %s can be updated on its cordoned node", (_, changes) => {
  const cluster = allOnA(serviceSpec("s", changes));
  setAvailability(cluster, "a", "cordoned");
  cluster.put("j", serviceSpec("s", { ...changes, image: "nginx:2" }));
  runFor(cluster, 30);
  expect(cluster.live("j")).toMatchObject([{ node: idOf("a"), version: 2, state: "running" }]);
});

it("a task whose constraint no longer holds moves as soon as another node matches", () => {
  const cluster = allOnA(serviceSpec("s", { constraints: ON_SSD }));
  label(cluster, "a", null);
  runFor(cluster, 20);
  expect(places(cluster)).toBe("a");
  label(cluster, "b", "ssd");
  runFor(cluster, 20, () => expect(cluster.live("j").some(isUp)).toBe(true));
  expect(places(cluster)).toBe("b");
});

it("a plan from before a drain puts no task on the node", () => {
  const cluster = allOnA(serviceSpec("s"));
  cluster.put("j", serviceSpec("s", { replicas: 2 }));
  const { actions } = schedule(cluster.state, cluster.now, 100, cluster.passOptions);
  expect(actions).toMatchObject([{ node: idOf("b") }]);
  setAvailability(cluster, "b", "draining");
  cluster.apply({ kind: "plan", actions });
  expect(places(cluster)).toBe("a");
});

function migrating(changes: Partial<ServiceSpec>): TestCluster {
  const cluster = new TestCluster();
  cluster.admit("a");
  cluster.put("j", serviceSpec("s", { ...ONCE, ...changes }), serviceSpec("web", awaits("s")));
  runFor(cluster, 10);
  cluster.admit("b");
  return cluster;
}

it("a removal by force replaces a task without restarts, but none that a user has stopped", () => {
  const cluster = new TestCluster();
  cluster.admit("a");
  cluster.put("j", serviceSpec("s", { replicas: 2, restart: NO_RESTART }));
  runFor(cluster, 10);
  cluster.admit("b");
  cluster.apply({ kind: "task-stop", task: cluster.task("j", "s", 1).id });
  cluster.apply({ kind: "node-leave", node: idOf("a"), force: true });
  runFor(cluster, 30);
  expect(cluster.live("j")).toMatchObject([{ slot: 2, node: idOf("b"), state: "running" }]);
});

describe("a migration", () => {
  it.each([{}, { volumes: [VOLUME] }])(
    "delays a shutdown until it ends or the time is up: %j",
    (changes) => {
      const cluster = migrating(changes);
      const facts = nodeFacts("a", { isShuttingDown: true });
      cluster.apply({ kind: "node-facts", node: idOf("a"), facts });
      runFor(cluster, 5);
      const node = () => present(cluster.state.nodes.get(idOf("a")), "the node exists");
      const goesOn = (laterMs: number) =>
        hasHandedOver(cluster.state, node(), cluster.now + laterMs);
      expect([goesOn(0), goesOn(HANDOVER_MS)]).toEqual([false, true]);
      cluster.report(cluster.task("j", "s", 1), "complete", { exitCode: 0 });
      expect(goesOn(0)).toBe(true);
    },
  );

  it("delays neither a reboot nor a shutdown once it keeps failing", () => {
    const cluster = migrating({ ...RETRIED, volumes: [VOLUME] });
    const facts = nodeFacts("a", { isShuttingDown: true });
    cluster.apply({ kind: "node-facts", node: idOf("a"), facts });
    const after = (isFailing: boolean) => {
      cluster.report(cluster.task("j", "s", 1), "running", { attempts: 5, isFailing });
      const { state, now } = cluster;
      const node = present(state.nodes.get(idOf("a")), "the node exists");
      return { awaited: runsOn(state, node), goesOn: hasHandedOver(state, node, now) };
    };
    expect(after(false)).toEqual({ awaited: ["j.s"], goesOn: false });
    expect(after(true)).toEqual({ awaited: [], goesOn: true });
  });

  it.each([
    ["stopped", "b"],
    ["complete", "a"],
  ] as const)("that is %s as its node is removed by force is then on %s", (end, name) => {
    const cluster = migrating({});
    const task = cluster.task("j", "s", 1);
    cluster.apply({ kind: "node-leave", node: idOf("a"), force: true });
    cluster.report(task, end, { exitCode: end === "complete" ? 0 : 143 });
    runFor(cluster, 30);
    expect(cluster.task("j", "s", 1).node).toBe(idOf(name));
    expect(cluster.state.jobs.get("j")?.failedSteps).toBeUndefined();
  });

  it("whose pause found no other node runs its next try to the end", () => {
    const cluster = migrating(RETRIED);
    const task = cluster.task("j", "s", 1);
    setAvailability(cluster, "b", "draining");
    setAvailability(cluster, "a", "draining");
    cluster.report(task, "running", { attempts: 3, pause: "restart" });
    runFor(cluster, 5);
    cluster.report(task, "running", { attempts: 4, pause: null });
    cluster.admit("c");
    runFor(cluster, 30);
    const steps = cluster.state.tasksOfSlot("j", "s", 1);
    expect(steps).toMatchObject([{ id: task.id, desired: "running" }]);
  });

  it("stays on a degraded node, also in its second try", () => {
    const cluster = migrating(RETRIED);
    const task = cluster.task("j", "s", 1);
    cluster.report(task, "running", { attempts: 2 });
    const degradation = { phase: "evacuated", sinceMs: 0, relapses: 0, evidence: [] } as const;
    cluster.apply({ kind: "node-degradation", node: idOf("a"), degradation });
    runFor(cluster, 30);
    expect(cluster.task("j", "s", 1)).toMatchObject({ id: task.id, desired: "running" });
  });
});
