import { describe, expect, it } from "vitest";
import type { ServiceSpec } from "../state/spec.ts";
import type { Task } from "../state/tasks/task.ts";
import { idOf, serviceSpec, TestCluster } from "../test/fixtures/cluster.ts";
import { schedule } from "./schedule.ts";

const RESTART = serviceSpec("s").restart;

/** Creates a cluster of the nodes a, b and c, which run service `s` of job `j`. */
function running(changes: Partial<ServiceSpec> = {}): TestCluster {
  const cluster = new TestCluster();
  cluster.admit("a", "b", "c");
  cluster.put("j", serviceSpec("s", changes));
  cluster.settle();
  return cluster;
}

function newest(cluster: TestCluster, slot = 1): Task {
  return cluster.task("j", "s", slot);
}

const restart = (condition: "any" | "on-failure" | "none") => ({
  restart: { ...RESTART, condition },
});

/** Creates a cluster of three nodes, and two jobs with 25 tasks each. */
function twoJobs(): TestCluster {
  const cluster = new TestCluster();
  cluster.admit("a", "b", "c");
  for (const job of ["j", "k"]) cluster.put(job, serviceSpec("s", { replicas: 25 }));
  return cluster;
}

describe("replacing", () => {
  it.each([
    ["any", "complete", true],
    ["any", "failed", false],
    ["any", "rejected", true],
    ["any", "stopped", true],
    ["any", "lost", true],
    ["on-failure", "complete", false],
    ["on-failure", "failed", false],
    ["on-failure", "rejected", true],
    ["on-failure", "stopped", true],
    ["on-failure", "lost", true],
    ["none", "complete", false],
    ["none", "failed", false],
    ["none", "rejected", true],
    ["none", "stopped", false],
    ["none", "lost", true],
  ] as const)(
    "with the restart condition %s, a %s task gets a replacement: %s",
    (condition, state, replaced) => {
      const cluster = running(restart(condition));
      const first = newest(cluster);
      if (state === "lost")
        cluster.liveness(cluster.state.nodes.get(first.node ?? idOf(""))?.name ?? "", "down");
      else cluster.report(first, state);
      cluster.now += 60_000;
      cluster.pass();
      expect(newest(cluster).id !== first.id).toBe(replaced);
      expect(newest(cluster).previous).toBe(replaced ? first.id : null);
    },
  );

  it("replaces a stopped task only after it has ended", () => {
    const cluster = running();
    const first = newest(cluster);
    cluster.apply({ kind: "task-stop", task: first.id });
    expect(cluster.pass()).toBe(0);
    cluster.report(first, "stopped");
    cluster.pass();
    const reason = { code: "placed", nodeName: "a", previous: first.id };
    expect(newest(cluster).message).toEqual(reason);
  });

  it("tries other nodes at once after a rejection, and then waits longer each time", () => {
    const cluster = running();
    cluster.apply({ kind: "job-stop", job: "j", service: null });
    cluster.settle();
    cluster.now += 10_000;
    cluster.put("j", serviceSpec("s"));
    cluster.pass();
    const waits: number[] = [];
    const nodes: string[] = [];
    for (let i = 0; i < 8; i++) {
      nodes.push(newest(cluster).node ?? "");
      expect(newest(cluster).rejections).toBe(i);
      cluster.report(newest(cluster), "rejected");
      const { wakeAtMs, actions } = schedule(cluster.state, cluster.now, 10, cluster.passOptions);
      const isReplaced = actions.some((action) => action.kind === "create");
      const waitMs = isReplaced ? 0 : (wakeAtMs ?? 0) - cluster.now;
      waits.push(waitMs);
      cluster.now += waitMs;
      cluster.pass();
    }
    expect(waits).toEqual([0, 0, 7000, 8000, 16_000, 32_000, 60_000, 60_000]);
    expect(new Set(nodes.slice(0, 3)).size).toBe(3);
  });

  it("replaces a failed task when the job changes", () => {
    const cluster = running();
    cluster.report(newest(cluster), "failed");
    expect(cluster.pass()).toBe(0);
    cluster.put("j", serviceSpec("s"), serviceSpec("other"));
    cluster.settle();
    expect(newest(cluster)).toMatchObject({ state: "running", version: 2 });
  });
});

describe("starting again", () => {
  it("runs a completed job again if it was stopped and is submitted again", () => {
    const spec = serviceSpec("s", restart("none"));
    const cluster = running(restart("none"));
    cluster.report(newest(cluster), "complete");
    cluster.put("j", spec, serviceSpec("other"));
    cluster.settle();
    expect(newest(cluster).state).toBe("complete");
    cluster.apply({ kind: "job-stop", job: "j", service: "s" });
    cluster.put("j", spec, serviceSpec("other"));
    cluster.settle();
    expect(newest(cluster)).toMatchObject({ state: "running", version: 3 });
  });
});

describe("scaling", () => {
  it("removes the highest slots first, and creates them again", () => {
    const cluster = running({ replicas: 5 });
    cluster.put("j", serviceSpec("s", { replicas: 2 }));
    cluster.settle();
    expect(cluster.live("j").map((task) => task.slot)).toEqual([1, 2]);
    cluster.put("j", serviceSpec("s", { replicas: 4 }));
    cluster.settle();
    expect(cluster.live("j").map((task) => [task.slot, task.version])).toEqual([
      [1, 1],
      [2, 1],
      [3, 3],
      [4, 3],
    ]);
  });

  it("stops the tasks of a service that was removed from the job", () => {
    const cluster = running();
    cluster.put("j", serviceSpec("t"));
    cluster.settle();
    expect(cluster.live("j").map((task) => task.service)).toEqual(["t"]);
    expect(newest(cluster)).toMatchObject({ state: "stopped" });
  });
});

describe("updates", () => {
  const update = { order: "stop-first", monitorMs: 0, failureAction: "pause" } as const;
  const v2 = { replicas: 3, image: "nginx:2", update };

  it("replaces one slot at a time, and waits until its new task is healthy", () => {
    const cluster = running({ replicas: 3 });
    cluster.put("j", serviceSpec("s", v2));
    let least = 3;
    for (let slot = 1; slot <= 3; slot++) {
      cluster.passWithChecks();
      expect(
        cluster
          .live("j")
          .filter((task) => task.desired === "stopped")
          .map((task) => task.slot),
      ).toEqual([slot]);
      expect(cluster.pass()).toBe(0);
      cluster.report(newest(cluster, slot), "stopped");
      cluster.pass();
      expect(cluster.plan(10).actions).toMatchObject([{ kind: "forget" }]);
      cluster.pass();
      expect(cluster.pass()).toBe(0);
      least = Math.min(least, cluster.live("j").filter((task) => task.state === "running").length);
      cluster.report(newest(cluster, slot), "running", { healthy: false });
      expect(cluster.pass()).toBe(0);
      cluster.report(newest(cluster, slot), "running", { healthy: true });
      expect(cluster.pass()).toBe(1);
    }
    expect(cluster.pass()).toBe(1);
    expect(cluster.pass()).toBe(0);
    expect(least).toBe(2);
    expect(cluster.live("j").map((task) => task.spec.image)).toEqual([
      "nginx:2",
      "nginx:2",
      "nginx:2",
    ]);
  });

  it("stops the update if the new version fails, and continues with the next version", () => {
    const cluster = running({ replicas: 3 });
    cluster.put("j", serviceSpec("s", v2));
    cluster.passWithChecks();
    cluster.report(newest(cluster), "stopped");
    cluster.pass();
    cluster.report(newest(cluster), "failed");
    cluster.settle();
    expect(cluster.live("j").map((task) => [task.slot, task.version])).toEqual([
      [2, 1],
      [3, 1],
      [1, 1],
    ]);
    cluster.now += 60_000;
    cluster.put("j", serviceSpec("s", { ...v2, image: "nginx:3" }));
    cluster.settle();
    expect(cluster.live("j").map((task) => task.version)).toEqual([3, 3, 3]);
  });

  it("replaces unhealthy tasks first", () => {
    const cluster = running({ replicas: 3 });
    cluster.report(newest(cluster, 2), "running", { healthy: false });
    cluster.put("j", serviceSpec("s", v2));
    cluster.passWithChecks();
    expect(
      cluster
        .live("j")
        .filter((task) => task.desired === "stopped")
        .map((task) => task.slot),
    ).toEqual([2]);
  });

  it("replaces all pending tasks at once", () => {
    const cluster = new TestCluster();
    cluster.put("j", serviceSpec("s", { replicas: 3 }));
    cluster.pass();
    cluster.put("j", serviceSpec("s", v2));
    cluster.pass();
    cluster.pass();
    expect(cluster.live("j").map((task) => [task.version, task.state])).toEqual([
      [2, "pending"],
      [2, "pending"],
      [2, "pending"],
    ]);
  });
});

describe("history", () => {
  it("keeps two ended tasks besides the newest task of a slot", () => {
    const cluster = running();
    for (let i = 0; i < 6; i++) {
      cluster.report(newest(cluster), "stopped");
      cluster.now += 10_000;
      cluster.settle();
    }
    const states = cluster.state.tasksOfSlot("j", "s", 1).map((task) => task.state);
    expect(states).toEqual(["stopped", "stopped", "running"]);
  });

  it("keeps as many tasks of a stopped job", () => {
    const cluster = running();
    for (let i = 0; i < 6; i++) {
      cluster.report(newest(cluster), "stopped");
      cluster.now += 10_000;
      cluster.settle();
    }
    cluster.apply({ kind: "job-stop", job: "j", service: null });
    cluster.settle();
    const states = cluster.state.tasksOfSlot("j", "s", 1).map((task) => task.state);
    expect(states).toEqual(["stopped", "stopped", "stopped"]);
  });

  it("keeps lost tasks until their nodes are back", () => {
    const cluster = running();
    cluster.admit("d", "e");
    const down: string[] = [];
    for (let i = 0; i < 4; i++) {
      const name = newest(cluster).node?.slice(3) ?? "";
      cluster.liveness(name, "down");
      down.push(name);
      cluster.settle();
      // Let some time pass between the failures. Otherwise they would count as a mass failure.
      cluster.now += 100_000;
    }
    const lost = () =>
      cluster.state.tasksOfSlot("j", "s", 1).filter((task) => task.state === "lost");
    expect(lost().length).toBe(4);
    expect(cluster.pass()).toBe(0);
    for (const name of down) cluster.liveness(name, "ready");
    cluster.settle();
    expect(lost().length).toBe(2);
  });
});

function putImage(cluster: TestCluster, i: number): void {
  cluster.put("j", serviceSpec("s", { image: `missing:${i}`, replicas: 20 }));
}

function scale(cluster: TestCluster, i: number): void {
  cluster.put("j", serviceSpec("s", { replicas: i % 2 === 0 ? 20 : 0 }));
}

function stopAndStart(cluster: TestCluster, i: number): void {
  if (i % 2 === 0) cluster.put("j", serviceSpec("s", { replicas: 20 }));
  else cluster.apply({ kind: "job-stop", job: "j", service: null });
}

describe("a job that changes again and again", () => {
  it.each([
    ["has a new version", putImage],
    ["has other replicas", scale],
    ["is stopped and started", stopAndStart],
  ])("gets few tasks if it often %s", (_, change) => {
    const cluster = new TestCluster();
    cluster.admit("a", "b", "c");
    for (let i = 0; i < 700; i++) {
      change(cluster, i);
      cluster.pass();
      for (const task of cluster.live("j")) {
        if (task.node !== null) cluster.report(task, "rejected");
      }
      cluster.pass();
      cluster.now += 100;
    }
    const created = cluster.events.filter(({ type, from }) => type === "task" && from === null);
    // Each of the 20 slots gets 3 tasks per 7 seconds, for 70 seconds.
    expect(new Set(created.map(({ task }) => task)).size).toBeLessThanOrEqual(20 * 3 * 11);
    cluster.now += 10_000;
    cluster.put("j", serviceSpec("s", { image: "good", replicas: 20 }));
    cluster.settle();
    expect(cluster.live("j").length).toBe(20);
  });

  it("is corrected at once after a quiet time", () => {
    const cluster = running({ image: "missing" });
    for (const image of ["missing:2", "good"]) {
      cluster.report(newest(cluster), "rejected");
      cluster.put("j", serviceSpec("s", { image }));
      cluster.pass();
      expect(newest(cluster)).toMatchObject({ state: "assigned", spec: { image } });
    }
  });
});

describe("budget", () => {
  it("goes to the other jobs too, although one always needs all of it", () => {
    const cluster = new TestCluster();
    cluster.admit("a", "b", "c");
    const reservations = { cpuMilli: 1, memoryMib: 1, diskMib: 0 };
    cluster.put("noisy", serviceSpec("s", { replicas: 2_000, reservations }));
    const quiet = ["x", "y", "z"];
    for (const job of quiet) cluster.put(job, serviceSpec("s", { replicas: 2, reservations }));
    expect(cluster.pass(100)).toBe(100);
    expect(cluster.pass(100)).toBe(100);
    expect(quiet.map((job) => cluster.live(job).length)).toEqual([2, 2, 2]);
    expect(cluster.live("noisy").length).toBe(194);
  });

  it("spreads the work over several passes with the same result", () => {
    const cluster = twoJobs();
    expect(schedule(cluster.state, cluster.now, 7, cluster.passOptions)).toMatchObject({
      hasMore: true,
      actions: { length: 7 },
    });
    cluster.settle(7);
    expect([cluster.live("j").length, cluster.live("k").length]).toEqual([25, 25]);
    expect(schedule(cluster.state, cluster.now, 7, cluster.passOptions)).toMatchObject({
      actions: [],
      hasMore: false,
      wakeAtMs: null,
    });
    const whole = twoJobs();
    expect(schedule(whole.state, whole.now, 50, whole.passOptions)).toMatchObject({
      hasMore: false,
      actions: { length: 50 },
    });
  });
});
