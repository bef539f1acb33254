import { expect, test } from "vitest";
import { isTerminal } from "../../state/tasks/task.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { idOf } from "../../test/fixtures/cluster.ts";
import { OVERLAY_ON } from "../../test/fixtures/overlay-facts.ts";
import { RollingCluster } from "../../test/fixtures/rolling-cluster.ts";

const WAIT_S = 18;
const LABELS = { labels: { "traefik.enable": "true" } };
/** Each node has room for three such tasks. */
const THIRD = { reservations: { cpuMilli: 1_300, memoryMib: 0, diskMib: 0 } };
const HOST_PORT: Partial<ServiceSpec> = {
  ports: [{ container: 80, host: 80, protocol: "tcp", mode: "host" }],
};
const VOLUME: Partial<ServiceSpec> = {
  volumes: [
    { kind: "named", name: "v", driver: null, shared: false, target: "/v", readOnly: false },
  ],
};

function behindProxy(base: Partial<ServiceSpec>, waitS = WAIT_S): RollingCluster {
  const cluster = new RollingCluster({ ...LABELS, ...base }, { overlay: OVERLAY_ON });
  cluster.drainMs = waitS * 1_000;
  return cluster;
}

/** Returns how many seconds the rollout still takes. */
function finish(cluster: RollingCluster, eachSecond = (): void => {}): number {
  let seconds = 0;
  for (; cluster.rollout?.state === "running" && seconds < 500; seconds++) {
    cluster.run(1);
    eachSecond();
  }
  return seconds;
}

function tasksPerNode(cluster: RollingCluster): readonly number[] {
  const nodes = Map.groupBy(cluster.live("j"), ({ node }) => node);
  return [...nodes.values()].map(({ length }) => length).toSorted((a, b) => a - b);
}

test.each<[string, Partial<ServiceSpec>]>([
  ["v2", { replicas: 10 }],
  ["checked", { replicas: 10 }],
  ["v2", { replicas: 10, update: { parallelism: 3 } }],
  ["v2", { replicas: 4, update: { delayMs: 4_000 } }],
  ["v2", { type: "system" }],
])("an update to %s with %j waits for the proxy once, and ends after that", (image, base) => {
  const [plain = 0, proxied = 0] = [0, WAIT_S].map((waitS) => {
    const cluster = behindProxy(base, waitS);
    const { length } = cluster.ids;
    cluster.update(image);
    const seconds = finish(cluster);
    expect(cluster).toMatchObject({ images: `${image} `.repeat(length).trim(), fewest: length });
    return seconds;
  });
  expect(proxied).toBeGreaterThan(plain);
  expect(proxied).toBeLessThanOrEqual(plain + WAIT_S);
});

test.each<Partial<ServiceSpec>>([
  { update: { order: "stop-first" } },
  { partition: "at-most-one" },
  { maxPerNode: 1 },
  { labels: {} },
  HOST_PORT,
  VOLUME,
])("with %j, one slot has its turn at a time", (base) => {
  const cluster = behindProxy(base);
  cluster.update("v2");
  finish(cluster, () => {
    const stopping = cluster.live("j").filter(({ desired }) => desired === "stopped");
    expect(stopping.length).toBeLessThanOrEqual(1);
  });
  expect(cluster.images).toBe("v2 v2 v2");
});

test.each<Partial<ServiceSpec>>([
  { ...THIRD, replicas: 6 },
  { ...THIRD, replicas: 8 },
  { ...THIRD, replicas: 8, update: { order: "start-first" } },
  { maxPerNode: 3, replicas: 6 },
  { ...HOST_PORT, replicas: 2, update: { order: "start-first" } },
])("with %j, lack of room only delays a turn", (base) => {
  const cluster = behindProxy(base);
  const before = tasksPerNode(cluster);
  cluster.update("checked");
  finish(cluster, () => expect(Math.max(...tasksPerNode(cluster))).toBeLessThanOrEqual(3));
  expect(cluster.rollout).toMatchObject({ kind: "update", state: "done" });
  expect(cluster.fewest).toBe(base.replicas);
  expect(tasksPerNode(cluster)).toEqual(before);
});

test("a task that waits for the proxy does not push a successor to another node", () => {
  const cluster = behindProxy({ ...THIRD, replicas: 6 });
  cluster.admitWith("d", { overlay: OVERLAY_ON });
  const nodes = (): readonly unknown[] =>
    cluster.live("j").map(({ slot, node }) => `${slot} ${node}`);
  const volumes = [{ kind: "anonymous", target: "/v", readOnly: false }] as const;
  const before = new Set(nodes());
  cluster.update("checked", { volumes, update: { order: "start-first" } });
  finish(cluster);
  expect(new Set(nodes())).toEqual(before);
});

test("the waits do not overlap on nodes that lack memory", () => {
  const cluster = behindProxy({});
  const load = { lacks: "memory", points: 200 } as const;
  cluster.busyNodes = new Map(["a", "b", "c"].map((name) => [idOf(name), load]));
  cluster.update("checked");
  finish(cluster);
  expect(cluster).toMatchObject({ images: "checked checked checked", most: 4 });
});

test("a task that has got its stop signal counts against the parallelism", () => {
  const cluster = behindProxy({});
  const old = cluster.task("j", "web", 1);
  cluster.update("v2");
  cluster.run(7);
  expect(cluster.images).toBe("v1 v2 v1 v2 v1");
  const second = cluster.task("j", "web", 2);
  cluster.report(old, "stopping");
  cluster.now += 5_000;
  cluster.pass();
  cluster.pass();
  expect(cluster.task("j", "web", 2).id).not.toBe(second.id);
  expect(cluster.images).toBe("v1 v2 v1 v2 v1");
});

test("a rollback does not wait for the old tasks of the failed update", () => {
  const cluster = behindProxy({});
  const old = cluster.task("j", "web", 1).id;
  cluster.update("late");
  cluster.run(16);
  expect(cluster.rollout).toMatchObject({ kind: "rollback" });
  expect(cluster.task("j", "web", 1)).toMatchObject({ spec: { image: "v1" }, state: "running" });
  expect(isTerminal(cluster.state.tasks.get(old)?.state ?? "lost")).toBe(false);
  finish(cluster);
  expect(cluster).toMatchObject({ images: "v1 v1 v1", rollout: { state: "done" } });
});

test("a version that stops first waits until its slot has no other task", () => {
  const cluster = behindProxy({ replicas: 1, update: { parallelism: 0 } });
  cluster.update("v2");
  cluster.run(7);
  cluster.drainMs = 0;
  cluster.update("v3", VOLUME);
  finish(cluster, () => expect(cluster.images).not.toMatch(/v1.*v3/));
  expect(cluster.images).toBe("v3");
});
