import { describe, expect, it } from "vitest";
import type { TaskMessage, Reason } from "../state/tasks/reason.ts";
import type { Task } from "../state/tasks/task.ts";
import { idOf, serviceSpec, TestCluster } from "../test/fixtures/cluster.ts";
import { HISTORY_MS } from "./reconcile.ts";
import { schedule } from "./schedule.ts";

const MIDNIGHT = Date.UTC(2026, 0, 31);
const AT = MIDNIGHT + (3 * 3600 + 7 * 60 + 32) * 1000;
/**
 * When a hold that begins at AT ends: five minutes later, rounded up to a multiple of 15 seconds.
 */
const UNTIL = MIDNIGHT + (3 * 3600 + 12 * 60 + 45) * 1000;

/**
 * Creates a cluster of six nodes with two tasks each, all of service `s` in job `j`. Then the nodes
 * a to d go down.
 */
function withHold(): TestCluster {
  const cluster = new TestCluster();
  cluster.now = AT;
  cluster.admit(...Array.from("abcdef"));
  cluster.put("j", serviceSpec("s", { replicas: 12 }));
  cluster.settle();
  for (const name of "abcd") cluster.liveness(name, "down");
  cluster.pass();
  return cluster;
}

function held(cluster: TestCluster, job = "j"): readonly Task[] {
  return cluster.live(job).filter(({ state }) => state === "pending");
}

function holdReason(down: number, untilMs = UNTIL): Reason {
  return { code: "mass-failure-hold", untilMs, down, nodes: 6 };
}

/** Returns the reasons of the tasks, without duplicates. */
function reasons(tasks: readonly Task[]): readonly TaskMessage[] {
  const found = new Map(tasks.map(({ message }) => [JSON.stringify(message), message]));
  return [...found.values()];
}

describe("while the mass-failure hold is on", () => {
  it("the tasks that were lost with these nodes are not replaced, and say why and until when", () => {
    const cluster = withHold();
    expect(held(cluster)).toHaveLength(8);
    expect(reasons(held(cluster))).toEqual([holdReason(4)]);
    for (const { previous } of held(cluster)) {
      const lost = cluster.state.tasksOfJob("j").find(({ id }) => id === previous);
      expect(lost?.state).toBe("lost");
    }
  });

  it("a pass has nothing to do until the hold ends", () => {
    const cluster = withHold();
    const idle = { actions: [], hasMore: false, wakeAtMs: UNTIL };
    expect(schedule(cluster.state, cluster.now, 100, cluster.passOptions)).toMatchObject(idle);
    cluster.now = UNTIL - 1;
    expect(schedule(cluster.state, cluster.now, 100, cluster.passOptions)).toMatchObject(idle);
    cluster.now = UNTIL;
    expect(cluster.pass()).toBe(8);
    expect(held(cluster)).toEqual([]);
    // What remains is to forget the tasks that were lost.
    const { wakeAtMs } = schedule(cluster.state, cluster.now, 100, cluster.passOptions);
    expect(wakeAtMs).toBeGreaterThan(cluster.now + HISTORY_MS / 2);
  });

  it("pending tasks get a new reason if the end of the hold moves, but not for another number of nodes", () => {
    const cluster = withHold();
    cluster.liveness("e", "down");
    expect(cluster.pass(), "the tasks of node e").toBe(2);
    expect(reasons(held(cluster))).toEqual([holdReason(4), holdReason(5)]);
    cluster.now += 20_000;
    cluster.liveness("e", "ready");
    cluster.liveness("e", "down");
    expect(cluster.pass()).toBe(10);
    expect(reasons(held(cluster))).toEqual([holdReason(5, UNTIL + 15_000)]);
    expect(cluster.pass()).toBe(0);
  });

  it("the tasks of a returning node are placed, and all tasks once enough nodes are back", () => {
    const cluster = withHold();
    cluster.liveness("e", "down");
    cluster.pass();
    expect(held(cluster)).toHaveLength(10);
    cluster.liveness("a", "ready");
    cluster.settle();
    expect(held(cluster), "four of six are down").toHaveLength(8);
    cluster.liveness("b", "ready");
    cluster.settle();
    expect(held(cluster)).toEqual([]);
  });

  it("the tasks of a node that is removed or leaves are placed", () => {
    const cluster = withHold();
    cluster.liveness("e", "down");
    cluster.pass();
    cluster.apply({ kind: "node-remove", node: idOf("a"), force: false });
    cluster.settle();
    expect(held(cluster)).toHaveLength(8);
    cluster.apply({ kind: "node-leave", node: idOf("b"), force: false });
    cluster.settle();
    expect(held(cluster)).toHaveLength(6);
  });

  it("a release places all pending tasks", () => {
    const cluster = withHold();
    cluster.apply({ kind: "hold-release" });
    expect(cluster.pass()).toBe(8);
    expect(held(cluster)).toEqual([]);
    expect(cluster.task("j", "s", 1).message).toMatchObject({ code: "placed", nodeName: "e" });
  });

  it("new jobs, more replicas, updates and restarts are not held back", () => {
    const cluster = withHold();
    cluster.put("new", serviceSpec("s", { replicas: 3 }));
    cluster.put("j", serviceSpec("s", { replicas: 14 }));
    cluster.settle();
    expect(held(cluster, "new")).toEqual([]);
    expect(held(cluster), "the two new replicas run").toHaveLength(8);

    const running = cluster.live("j").filter(({ state }) => state === "running");
    expect(running).toHaveLength(6);
    const [first] = running;
    if (first === undefined) throw new Error("none runs");
    cluster.report(first, "rejected");
    cluster.now += 2000;
    cluster.settle();
    expect(cluster.task("j", "s", first.slot)).toMatchObject({ state: "running" });

    cluster.put("j", serviceSpec("s", { replicas: 14, image: "nginx:2" }));
    cluster.settle();
    expect(held(cluster), "the user has just asked for these").toEqual([]);
    expect(cluster.live("j").every(({ spec }) => spec.image === "nginx:2")).toBe(true);
  });

  it("an update also places lost tasks if it comes before the first pass", () => {
    const cluster = new TestCluster();
    cluster.admit(...Array.from("abcd"));
    cluster.put("j", serviceSpec("s", { replicas: 4 }));
    cluster.settle();
    for (const name of "abc") cluster.liveness(name, "down");
    cluster.put("j", serviceSpec("s", { replicas: 4, image: "nginx:2" }));
    cluster.settle();
    expect(held(cluster)).toEqual([]);
  });

  it("a new service in the job does not end the hold for the others", () => {
    const cluster = withHold();
    cluster.put("j", serviceSpec("s", { replicas: 12 }), serviceSpec("t"));
    cluster.settle();
    expect(held(cluster)).toHaveLength(8);
    expect(cluster.task("j", "t", 1).state).toBe("running");
  });

  it("stopping a pending task places its replacement", () => {
    const cluster = withHold();
    const [first] = held(cluster);
    if (first === undefined) throw new Error("none waits");
    cluster.apply({ kind: "task-stop", task: first.id });
    cluster.settle();
    expect(held(cluster)).toHaveLength(7);
    expect(cluster.task("j", "s", first.slot).state).toBe("running");
  });

  it("a task that fits nowhere also waits for the hold, and afterwards for a node again", () => {
    const cluster = new TestCluster();
    cluster.admit(...Array.from("abcdef"));
    const reservations = { cpuMilli: 4000, memoryMib: 64, diskMib: 0 };
    cluster.put("j", serviceSpec("s", { replicas: 6, reservations }));
    cluster.settle();
    cluster.liveness("a", "down");
    cluster.settle();
    expect(reasons(held(cluster))).toMatchObject([{ code: "no-node-fits" }]);
    for (const name of "bcd") cluster.liveness(name, "down");
    cluster.settle();
    expect(held(cluster)).toHaveLength(4);
    expect(reasons(held(cluster))).toMatchObject([
      { code: "mass-failure-hold", down: 4, nodes: 6 },
    ]);
    cluster.apply({ kind: "hold-release" });
    cluster.settle();
    expect(reasons(held(cluster))).toMatchObject([{ code: "no-node-fits" }]);
  });

  it("nothing is held back at 100 percent", () => {
    const cluster = new TestCluster();
    cluster.admit(...Array.from("abcd"));
    cluster.put("j", serviceSpec("s", { replicas: 4 }));
    cluster.settle();
    for (const name of "abc") cluster.liveness(name, "down");
    const creates = schedule(cluster.state, cluster.now, 100, {
      ...cluster.passOptions,
      massFailurePercent: 100,
    }).actions.filter((action) => action.kind === "create" && action.node !== null);
    expect(creates).toHaveLength(3);
  });
});
