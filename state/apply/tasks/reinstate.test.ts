import { describe, expect, it } from "vitest";
import type { ServiceSpec } from "../../spec.ts";
import { isLive, type Task } from "../../tasks/task.ts";
import { ClusterState } from "../../cluster.ts";
import { FEATURE_LEVEL } from "../../feature-level.ts";
import { flappingLog } from "../../../test/fixtures/flapping-log.ts";
import { idOf, nodeFacts, serviceSpec, TestCluster } from "../../../test/fixtures/cluster.ts";

/**
 * Creates a cluster in which the node of a task went down, so that the slot gets a replacement on
 * another node.
 */
function lost(changes: Partial<ServiceSpec> = {}): { cluster: TestCluster; task: Task } {
  const cluster = new TestCluster();
  cluster.admit("a");
  cluster.put("j", serviceSpec("s", changes));
  cluster.settle();
  const task = cluster.task("j", "s", 1);
  cluster.admit("b");
  cluster.liveness("a", "down");
  return { cluster, task };
}

function states(cluster: TestCluster): string[] {
  return cluster.state
    .tasksOfSlot("j", "s", 1)
    .map(({ id, state, desired }) => `${id} ${state} ${desired}`);
}

describe("a lost at-least-one task, when its node comes back", () => {
  it("is reinstated once, its replacement is stopped, and the events say why", () => {
    const { cluster, task } = lost();
    cluster.settle();
    const rival = cluster.task("j", "s", 1);
    expect(rival.id).not.toBe(task.id);
    cluster.liveness("a", "ready", [task.id]);
    expect(cluster.state.tasks.get(task.id)).toMatchObject({
      state: "running",
      finishedAtMs: null,
    });
    expect(cluster.state.tasks.get(rival.id)).toMatchObject({
      state: "running",
      desired: "stopped",
    });
    const told = cluster.events.slice(-3).map(({ message }) => message);
    expect(told).toEqual([
      "a is back",
      `reinstated: its node a is back and still has it; ${rival.id}, which took its place, is stopped`,
      `told to stop: the slot's older task ${task.id} is back with its node a`,
    ]);
    cluster.settle();
    expect(states(cluster)).toEqual([`${rival.id} stopped stopped`, `${task.id} running running`]);
    expect(cluster.task("j", "s", 1).id, "it is the slot's task from now on").toBe(task.id);
    expect(cluster.pass()).toBe(0);
  });

  it("is reinstated while its replacement still waits for a node, which then ends", () => {
    const { cluster, task } = lost();
    cluster.liveness("a", "ready", [task.id]);
    expect(states(cluster)).toEqual([`${task.id} running running`]);
    cluster.liveness("a", "down");
    cluster.liveness("b", "down");
    cluster.pass();
    expect(cluster.task("j", "s", 1).state).toBe("pending");
    cluster.liveness("a", "ready", [task.id]);
    cluster.settle();
    expect(states(cluster).at(-1)).toBe(`${task.id} running running`);
    expect(states(cluster)).toHaveLength(2);
  });

  it("stays if it is the oldest of several, in whatever order their nodes return", () => {
    for (const order of ["ab", "ba"]) {
      const { cluster, task } = lost();
      cluster.settle();
      const second = cluster.task("j", "s", 1);
      cluster.admit("c");
      cluster.liveness("b", "down");
      cluster.settle();
      for (const name of order) {
        cluster.liveness(name, "ready", [name === "a" ? task.id : second.id]);
        cluster.settle();
      }
      const live = cluster.live("j").filter(({ desired }) => desired === "running");
      expect([order, ...live.map(({ id }) => id)]).toEqual([order, task.id]);
    }
  });

  it("stays lost if it no longer runs there", () => {
    const { cluster, task } = lost();
    cluster.settle();
    cluster.liveness("a", "ready", []);
    cluster.settle();
    expect(cluster.state.tasks.get(task.id)?.state).toBe("lost");
    expect(cluster.task("j", "s", 1).node).not.toBe(task.node);
  });

  it.each([
    [
      "its job no longer needs it",
      (c: TestCluster) => c.apply({ kind: "job-stop", job: "j", service: null }),
    ],
    [
      "its job no longer needs it",
      (c: TestCluster) => c.put("j", serviceSpec("s", { image: "nginx:2" })),
    ],
    [
      "its job no longer needs it",
      (c: TestCluster) => c.put("j", serviceSpec("s", { replicas: 0 })),
    ],
    [
      "no longer has room for it",
      (c: TestCluster) =>
        c.admitWith("a", nodeFacts("a", { resources: { cpuMilli: 0, memoryMib: 0, diskMib: 0 } })),
    ],
  ])("stays lost if %s", (why, happens) => {
    const { cluster, task } = lost();
    happens(cluster);
    if (cluster.state.nodes.get(idOf("a"))?.liveness === "ready") cluster.liveness("a", "down");
    cluster.liveness("a", "ready", [task.id]);
    expect(cluster.state.tasks.get(task.id)).toMatchObject({ state: "lost" });
    expect(cluster.state.tasks.get(task.id)?.message).toContain(why);
  });

  it("is reinstated only to be stopped if its service has become at-most-one", () => {
    const { cluster, task } = lost();
    cluster.put("j", serviceSpec("s", { partition: "at-most-one" }));
    cluster.settle();
    expect(cluster.task("j", "s", 1)).toMatchObject({ state: "pending", node: null });
    cluster.liveness("a", "ready", [task.id]);
    cluster.pass();
    expect(cluster.live("j")).toMatchObject([
      { id: task.id, state: "running", desired: "stopped" },
    ]);
    cluster.report(cluster.task("j", "s", 1), "stopped");
    cluster.settle();
    const [next, ...others] = cluster.live("j");
    expect(others).toEqual([]);
    expect(next).toMatchObject({ state: "running", previous: task.id });
  });

  it("is not reinstated if another node reports it", () => {
    const { cluster, task } = lost();
    cluster.settle();
    const rival = cluster.task("j", "s", 1);
    cluster.liveness("b", "down");
    cluster.liveness("b", "ready", [task.id]);
    expect(cluster.state.tasks.get(task.id)?.state).toBe("lost");
    cluster.settle();
    expect(cluster.live("j")).toHaveLength(1);
    expect(cluster.state.tasks.get(rival.id)?.state).toBe("lost");
  });

  it("can be lost and reinstated repeatedly", () => {
    const { cluster, task } = lost();
    for (let i = 0; i < 3; i++) {
      cluster.settle();
      cluster.liveness("a", "ready", [task.id]);
      cluster.settle();
      expect(cluster.live("j").map(({ id }) => id)).toEqual([task.id]);
      cluster.liveness("a", "down");
    }
  });
});

describe("a lost at-most-one task, when its node comes back", () => {
  const once = { partition: "at-most-one" } as const;

  it("is reinstated while its replacement has no node", () => {
    const { cluster, task } = lost(once);
    cluster.lostSinceMs = cluster.now;
    cluster.pass();
    expect(cluster.task("j", "s", 1)).toMatchObject({ state: "pending", node: null });
    cluster.liveness("a", "ready", [task.id]);
    cluster.settle();
    expect(cluster.live("j").map(({ id }) => id)).toEqual([task.id]);
  });

  it("stays lost after its replacement got a node, even if that one is lost too and may still run", () => {
    const { cluster, task } = lost(once);
    cluster.settle();
    const rival = cluster.task("j", "s", 1);
    expect(rival.node).not.toBe(task.node);
    cluster.liveness("b", "down");
    cluster.liveness("a", "ready", [task.id]);
    const seen = cluster.state.tasks.get(task.id);
    expect(seen).toMatchObject({ state: "lost" });
    expect(seen?.message).toBe(`its node a is back, but ${rival.id} has taken its place`);
  });
});

it("the task that should run is the last of its slot, however many tasks return", async () => {
  for (let seed = 1; seed <= 40; seed++) {
    const state = new ClusterState();
    for (const [at, envelope] of (await flappingLog(seed, FEATURE_LEVEL)).entries()) {
      state.apply(at + 1, envelope);
      const hidden = [...state.tasks.values()]
        .filter((task) => isLive(task) && task.trial !== "beside")
        .filter((task) => state.tasksOfSlot(task.job, task.service, task.slot).at(-1) !== task);
      expect(hidden, `seed ${seed}, entry ${at + 1}`).toEqual([]);
    }
  }
});
