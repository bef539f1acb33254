import { describe, expect, it } from "vitest";
import { drainVerdict, type DrainVerdict } from "../../cli/wait/drain-verdict.ts";
import { present } from "../../lib/assert.ts";
import { drainView, rebalanceView } from "../../node/core/views/nodes/maintenance.ts";
import type { NodeRecord } from "../../state/nodes/node-record.ts";
import { counts } from "../../state/jobs/rollout.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { idOf, serviceSpec } from "../../test/fixtures/cluster.ts";
import { places, setAvailability, VOLUME } from "../../test/fixtures/maintenance.ts";
import { RollingCluster } from "../../test/fixtures/rolling-cluster.ts";
import { awaitsReplacement } from "./departures.ts";
import { isUp } from "../../state/tasks/task.ts";

const STOP_FIRST: Partial<ServiceSpec> = { update: { order: "stop-first" } };
const HOST_PORT: Partial<ServiceSpec> = { ports: [{ container: 80, host: 80, protocol: "tcp" }] };
const NO_RESTART = { ...serviceSpec("s").restart, condition: "none" } as const;

/** One task on the node a. The nodes b and c have this trouble. */
function troubled(changes: Partial<ServiceSpec>, trouble: string): RollingCluster {
  const base = { replicas: 1, progressDeadlineMs: 20_000, ...changes };
  const cluster = new RollingCluster(base);
  expect(places(cluster)).toBe("a");
  for (const name of ["b", "c"]) cluster.troubles.set(idOf(name), trouble);
  return cluster;
}

function nodeA({ state }: RollingCluster): NodeRecord {
  return present(state.nodes.get(idOf("a")), "the node exists");
}

/** Does what `orch node drain a` does, for at most a minute. */
function drain(cluster: RollingCluster): DrainVerdict {
  setAvailability(cluster, "a", "draining");
  for (let second = 0; ; second++) {
    const verdict = drainVerdict(drainView(cluster.state, nodeA(cluster)));
    if (verdict.kind !== "waiting" || second === 60) return verdict;
    cluster.run(1);
  }
}

describe.each([
  ["start-first", {}],
  ["stop-first", STOP_FIRST],
  ["at-most-one", { partition: "at-most-one" }],
  ["stop-first without restarts", { ...STOP_FIRST, restart: NO_RESTART }],
] as const)("a drain of a task that is %s", (order, changes) => {
  it.each([
    ["missing", "could not start (no such image)"],
    ["pulling", "was not healthy within the progress deadline"],
    ["refused", "could not start (port is taken)"],
    ["dies", "has ended (exit code 1)"],
    ["sick", "was not healthy within the progress deadline"],
  ])("fails with the reason if the other nodes say %s", (trouble, reason) => {
    const cluster = troubled(changes, trouble);
    const [old] = cluster.ids;
    expect(drain(cluster)).toMatchObject({
      kind: "failed",
      tasks: [{ step: "stays", message: expect.stringContaining(reason) }],
    });
    const kept = cluster.task("j", "web", 1);
    expect([kept.node, counts(kept)]).toEqual([idOf("a"), true]);
    expect(kept.id === old).toBe(order === "start-first" || /missing|pulling/.test(trouble));
    cluster.run(100);
    expect(cluster.task("j", "web", 1).id).toBe(kept.id);

    cluster.troubles.clear();
    expect(drain(cluster)).toEqual({ kind: "done" });
    expect(cluster.live("j").map((task) => [task.node === idOf("a"), counts(task)])).toEqual([
      [false, true],
    ]);
  });

  it.each(["b", "c"])("finds the one node that has the image: %s", (name) => {
    const cluster = troubled(changes, "missing");
    cluster.troubles.delete(idOf(name));
    expect(drain(cluster)).toEqual({ kind: "done" });
    expect(places(cluster)).toBe(name);
  });
});

function withSidecar(image = "v1", changes: Partial<ServiceSpec> = {}): RollingCluster {
  const cluster = troubled({}, "v1");
  cluster.troubles.clear();
  const dependsOn = [
    { service: "web", condition: "started", isRequired: true, restarts: false },
  ] as const;
  const options = { networkMode: "service:web" };
  cluster.update("v1", {}, serviceSpec("side", { image, options, dependsOn, ...changes }));
  cluster.run(10);
  return cluster;
}

describe("a primary and its sidecar", () => {
  it.each([
    ["web", "dies", "has ended (exit code 1)"],
    ["side", "missing", "could not start (its sidecar side: no such image)"],
    ["side", "refused", "could not start (its sidecar side: port is taken)"],
    ["side", "dies", "its sidecar side: exit code 1"],
    ["side", "pulling", "its sidecar side"],
  ])("return together if %s says %s on the other nodes", (service, trouble, reason) => {
    const cluster = withSidecar();
    for (const name of ["b", "c"]) cluster.troubles.set(`${idOf(name)} ${service}`, trouble);
    expect(drain(cluster)).toMatchObject({
      kind: "failed",
      tasks: expect.arrayContaining([
        expect.objectContaining({ slot: "j.web.1", message: expect.stringContaining(reason) }),
      ]),
    });
    cluster.run(20);
    expect([places(cluster), cluster.live("j").every(isUp)]).toEqual(["aa", true]);

    cluster.troubles.clear();
    expect(drain(cluster)).toEqual({ kind: "done" });
    expect(cluster.live("j").filter(isUp)).toHaveLength(2);
  });

  it("move although the sidecar did not run before", () => {
    expect(drain(withSidecar("missing"))).toEqual({ kind: "done" });
  });

  it("move although a user has stopped the sidecar for good", () => {
    const cluster = withSidecar("v1", { restart: NO_RESTART });
    cluster.apply({ kind: "task-stop", task: cluster.task("j", "side", 1).id });
    cluster.run(2);
    expect(drain(cluster)).toEqual({ kind: "done" });
  });

  it("do not return for a sidecar that was unhealthy before", () => {
    const cluster = withSidecar("sick");
    drain(cluster);
    expect(places(cluster)).not.toContain("a");
  });

  it("tell a leaving node that the sidecar cannot run", () => {
    const cluster = withSidecar();
    for (const name of ["b", "c"]) cluster.troubles.set(`${idOf(name)} side`, "missing");
    cluster.apply({ kind: "node-leave", node: idOf("a"), force: false });
    const failed = () =>
      drainView(cluster.state, nodeA(cluster)).tasks.filter(({ hasFailed }) => hasFailed);
    cluster.run(1);
    while (failed().length === 0 && awaitsReplacement(cluster.state, nodeA(cluster), cluster.now))
      cluster.run(1);
    expect(failed()).toMatchObject([{ slot: "j.side.1" }]);
  });
});

it.each(["refused", "dies", "sick"])("a move in a paused rollout returns: %s", (trouble) => {
  const cluster = troubled({ update: { order: "stop-first", failureAction: "pause" } }, "v1");
  cluster.troubles.clear();
  cluster.update("missing");
  cluster.run(30);
  expect([cluster.rollout?.state, places(cluster)]).toEqual(["paused", "a"]);
  for (const name of ["b", "c"]) cluster.troubles.set(idOf(name), trouble);
  expect(drain(cluster)).toMatchObject({ kind: "failed", tasks: [{ step: "stays" }] });
  expect([places(cluster), cluster.images]).toEqual(["a", "v1"]);

  cluster.troubles.clear();
  expect(drain(cluster)).toEqual({ kind: "done" });
  expect(cluster.live("j").filter(counts)).toMatchObject([{ spec: { image: "v1" } }]);
});

function lost(trouble: string): RollingCluster {
  const cluster = troubled({}, trouble);
  setAvailability(cluster, "a", "draining");
  cluster.run(2);
  cluster.liveness("a", "down");
  cluster.run(1);
  return cluster;
}

describe("a node that is lost during its drain", () => {
  it("is empty only when the replacement that had begun has passed", () => {
    const cluster = lost("v1");
    const { ids } = cluster;
    expect(cluster.live("j")).toMatchObject([{ trial: "beside" }]);
    expect(drainVerdict(drainView(cluster.state, nodeA(cluster))).kind).toBe("waiting");
    expect(drain(cluster)).toEqual({ kind: "done" });
    expect([cluster.ids, cluster.live("j").every(counts)]).toEqual([ids, true]);
  });

  it.each(["dies", "pulling", "sick"])("gets another task if that replacement %s", (trouble) => {
    const cluster = lost(trouble);
    cluster.run(2);
    expect(cluster.task("j", "web", 1).node).not.toBe(idOf("a"));
    cluster.troubles.clear();
    cluster.apply({ kind: "task-restart", task: cluster.task("j", "web", 1).id });
    cluster.run(10);
    expect(cluster.live("j").map(counts)).toEqual([true]);
  });

  it("does not take its task back from a replacement that runs", () => {
    const cluster = lost("v1");
    const old = cluster.state.tasksOfNode(idOf("a")).map(({ id }) => id);
    cluster.run(10);
    const { ids } = cluster;
    cluster.liveness("a", "ready", old);
    expect(
      cluster
        .live("j")
        .filter(isUp)
        .map(({ id }) => id),
    ).toEqual(ids);
  });
});

it("a task that cannot move restarts on its drained node", () => {
  const cluster = troubled({}, "missing");
  drain(cluster);
  cluster.apply({ kind: "task-restart", task: cluster.task("j", "web", 1).id });
  cluster.run(2);
  expect(cluster.live("j").filter(isUp)).toMatchObject([{ node: idOf("a") }]);
});

it.each(["v1", "refused", "missing"])("a leaving node sees how a move ends: %s", (trouble) => {
  const cluster = troubled(STOP_FIRST, trouble);
  cluster.apply({ kind: "node-leave", node: idOf("a"), force: false });
  cluster.run(2);
  const isHeld = (): boolean => awaitsReplacement(cluster.state, nodeA(cluster), cluster.now);
  const { tasks } = drainView(cluster.state, nodeA(cluster));
  expect(tasks.map(({ hasFailed }) => hasFailed === true)).toEqual([trouble !== "v1"]);
  expect(isHeld()).toBe(trouble !== "missing");
  cluster.run(12);
  expect(isHeld()).toBe(false);
});

it.each(["missing", "refused", "dies"])("a rebalance says why a task stays: %s", (trouble) => {
  const cluster = troubled(STOP_FIRST, trouble);
  cluster.apply({ kind: "rebalance", tasks: [cluster.task("j", "web", 1).id] });
  const view = () => rebalanceView(cluster.state, null, cluster.now);
  for (let second = 0; second < 60 && view().moving.length > 0; second++) cluster.run(1);
  expect(view()).toMatchObject({ moving: [], failed: [{ slot: "j.web.1" }] });
  expect(cluster.live("j").filter(counts)).toMatchObject([{ node: idOf("a") }]);
});

describe.each([
  ["data", { volumes: [VOLUME] }],
  ["a host port", HOST_PORT],
  [
    "at-most-one",
    {
      partition: "at-most-one",
      constraints: [{ attribute: "node.name", operator: "==", value: "a" }],
    },
  ],
  ["all memory", { reservations: { cpuMilli: 0, memoryMib: 8_000, diskMib: 0 }, ...STOP_FIRST }],
] as const)("the update of a task with %s", (_, changes) => {
  it.each(["missing", "pulling"])("to %s fails, and never stops it", (image) => {
    const cluster = troubled(changes, image);
    const { ids } = cluster;
    cluster.update(image);
    cluster.run(40);
    expect(cluster.rollout).toMatchObject({ kind: "rollback", state: "done" });
    expect([cluster.ids, cluster.fewest]).toEqual([ids, 1]);
  });

  it("stops it after the pull, and starts the next one at once on its node", () => {
    const cluster = troubled(changes, "v1");
    cluster.troubles.set(idOf("a"), "pulling");
    cluster.update("v2");
    cluster.run(15);
    expect(cluster.fewest).toBe(1);
    cluster.troubles.clear();
    cluster.run(1);
    expect(cluster.live("j")).toMatchObject([{ node: idOf("a"), version: 2, state: "running" }]);
    expect(cluster.state.tasksOfJob("j")).toHaveLength(2);
  });
});
