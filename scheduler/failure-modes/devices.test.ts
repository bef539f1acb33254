import { describe, expect, test } from "vitest";
import type { ServiceSpec } from "../../state/spec.ts";
import { idOf, type TestCluster } from "../../test/fixtures/cluster.ts";
import { gpuCluster, gpuService, runOnGpus, statesOf } from "../../test/fixtures/gpus.ts";
import { PREEMPTIONS_PER_MINUTE, STARVING_MS } from "../preemption/claims.ts";
import { schedule } from "../schedule.ts";

const ONCE = { condition: "none", delayMs: 0, maxAttempts: null, windowMs: 1 } as const;
const BATCH = { type: "batch", restart: ONCE } as const;
const PACK = { strategy: "pack" } as const;
const DATA = {
  volumes: [
    { kind: "named", name: "d", target: "/d", readOnly: false, driver: null, shared: false },
  ],
} as const;

function victims({ state }: TestCluster): readonly string[] {
  return [...state.tasks.values()].filter(({ preempted }) => preempted).map(({ job }) => job);
}

function wakeAtMs({ state, now, passOptions }: TestCluster): number | null {
  return schedule(state, now, 1000, passOptions).wakeAtMs;
}

describe("fragmentation", () => {
  test.each([
    [{}, "pending"],
    [PACK, "running"],
  ])("after small tasks with %j, a large one is %s", (strategy, state) => {
    const cluster = gpuCluster(2, 2);
    runOnGpus(cluster, "small", 1, { replicas: 2, ...strategy });
    runOnGpus(cluster, "large", 2);
    expect(statesOf(cluster, "large")).toBe(state);
  });

  test("packing does not take the CPU that a free GPU needs", () => {
    const cluster = gpuCluster(2, 0);
    const half = { ...PACK, reservations: { cpuMilli: 2000, memoryMib: 1, diskMib: 0 } };
    runOnGpus(cluster, "first", 1, half);
    runOnGpus(cluster, "plain", 1, { ...half, genericResources: [] });
    expect(cluster.task("plain", "s", 1).node).toBe(idOf("n1"));
  });

  test("a stream of small batch tasks does not starve a large task", () => {
    const cluster = gpuCluster(2);
    runOnGpus(cluster, "small", 1, { ...BATCH, replicas: 2 });
    runOnGpus(cluster, "large", 2, BATCH);
    expect(wakeAtMs(cluster)).toBe(cluster.now + STARVING_MS);
    cluster.now += STARVING_MS;
    for (let slot = 1; slot <= 3 && statesOf(cluster, "large") === "pending"; slot++) {
      runOnGpus(cluster, "small", 1, { ...BATCH, replicas: 2 + slot });
      cluster.report(cluster.task("small", "s", slot), "complete");
      cluster.settle();
    }
    expect([statesOf(cluster, "large"), victims(cluster)]).toEqual(["running", []]);
  });

  test("two starving tasks do not swap a claim when room for one appears", () => {
    const cluster = gpuCluster(1, 1, 1);
    runOnGpus(cluster, "queue", 1, { ...BATCH, replicas: 5 });
    cluster.now += STARVING_MS;
    cluster.report(cluster.task("queue", "s", 3), "complete");
    expect(cluster.settle()).toBeLessThan(6);
    expect(statesOf(cluster, "queue")).toBe("pending running running running");
  });

  test("a waiting task does not claim a node whose tasks never end", () => {
    const cluster = gpuCluster(2);
    runOnGpus(cluster, "service", 1);
    runOnGpus(cluster, "large", 2, BATCH);
    cluster.now += STARVING_MS;
    runOnGpus(cluster, "small", 1, BATCH);
    expect(statesOf(cluster, "small")).toBe("running");
  });
});

test("packing does not fill an overloaded node while another is idle", () => {
  const cluster = gpuCluster(2, 2);
  runOnGpus(cluster, "first", 1, PACK);
  cluster.busyNodes = new Map([[idOf("n0"), { lacks: "cpu", points: 200 }]]);
  runOnGpus(cluster, "second", 1, PACK);
  expect(cluster.task("second", "s", 1).node).toBe(idOf("n1"));
});

describe("preemption", () => {
  test("a victim does not return to the room that it has left", () => {
    const cluster = gpuCluster(2);
    runOnGpus(cluster, "low", 1, { replicas: 2 });
    cluster.put("high", gpuService(2, { priority: 60 }));
    while (cluster.pass() > 0);
    cluster.report(cluster.task("low", "s", 1), "stopped");
    while (cluster.pass() > 0);
    expect(cluster.task("low", "s", 1).message).toMatchObject({
      excluded: [{ filter: "claimed" }],
    });
    cluster.settle();
    expect([statesOf(cluster, "high"), victims(cluster)]).toEqual(["running", ["low", "low"]]);
  });

  test.each<[string, Partial<ServiceSpec>, number, number, number]>([
    ["a task that never restarts", { restart: ONCE }, 60, 1, 1],
    ["a batch task", BATCH, 60, 1, 1],
    ["a priority that is too near", {}, 59, 1, 0],
    ["a task whose room is too small", {}, 90, 2, 0],
    ["a task with data", DATA, 90, 1, 0],
    ["a global task", { type: "system" }, 90, 1, 0],
    ["a task with data and a low priority", { ...DATA, priority: 40 }, 50, 1, 1],
  ])("of %s", (_, low, priority, units, count) => {
    const cluster = gpuCluster(1);
    runOnGpus(cluster, "low", 1, low);
    runOnGpus(cluster, "high", units, { priority });
    expect(victims(cluster)).toHaveLength(count);
    cluster.apply({ kind: "job-stop", job: "high", service: null });
    cluster.settle();
    expect(statesOf(cluster, "low")).toBe("running");
  });

  test("stops the lowest priority, and no more than needed", () => {
    const cluster = gpuCluster(4);
    runOnGpus(cluster, "middle", 1, { priority: 30 });
    runOnGpus(cluster, "low", 1, { priority: 10, replicas: 3 });
    runOnGpus(cluster, "high", 1, { replicas: 2 });
    expect(victims(cluster)).toEqual(["low", "low"]);
  });

  test("a victim makes no victims", () => {
    const cluster = gpuCluster(2, 1);
    runOnGpus(cluster, "middle", 1, { replicas: 2, ...PACK });
    runOnGpus(cluster, "low", 1, { priority: 10 });
    runOnGpus(cluster, "high", 2, { priority: 90 });
    expect(victims(cluster)).toEqual(["middle", "middle"]);
  });

  test("a global service makes room on each node, also when its priority is raised later", () => {
    const cluster = gpuCluster(1, 1);
    runOnGpus(cluster, "low", 1, { replicas: 2 });
    runOnGpus(cluster, "high", 1, { type: "system" });
    runOnGpus(cluster, "high", 1, { type: "system", priority: 90 });
    expect(statesOf(cluster, "high")).toBe("running running");
  });

  test("free room goes to the higher priority", () => {
    const cluster = gpuCluster(1);
    cluster.put("low", gpuService(1));
    runOnGpus(cluster, "high", 1, { priority: 51 });
    expect(statesOf(cluster, "high")).toBe("running");
  });

  test("has a budget for each minute", () => {
    const cluster = gpuCluster(...Array.from({ length: 11 }, () => 10));
    runOnGpus(cluster, "low", 1, { replicas: 110 });
    runOnGpus(cluster, "high", 10, { replicas: 11, priority: 90 });
    expect(victims(cluster)).toHaveLength(PREEMPTIONS_PER_MINUTE);
    expect(wakeAtMs(cluster)).toBe(cluster.now + 60_000);
    cluster.now += 60_000;
    cluster.settle();
    expect(victims(cluster)).toHaveLength(110);
  });
});
