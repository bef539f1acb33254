import { expect, test } from "vitest";
import { degradedConditions } from "../../conditions/degraded.ts";
import { togetherConditions } from "../../node/core/views/jobs/together.ts";
import { endpointRow } from "../../node/core/overlay/state-rows.ts";
import { nodeView } from "../../node/core/views/nodes/node.ts";
import type { Degradation } from "../../state/nodes/degradation.ts";
import { innerTargetsOf, reachableOf, targetsOf } from "../../state/overlay/targets.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { isUp } from "../../state/tasks/task.ts";
import { idOf } from "../../test/fixtures/cluster.ts";
import { places, setAvailability, VOLUME } from "../../test/fixtures/maintenance.ts";
import { OVERLAY_ON } from "../../test/fixtures/overlay-facts.ts";
import { RollingCluster } from "../../test/fixtures/rolling-cluster.ts";
import { ownersInOrder } from "../data/targets.ts";
import { present } from "../../lib/assert.ts";

function clusterOf(base: Partial<ServiceSpec>): RollingCluster {
  return new RollingCluster({ replicas: 1, ...base }, { overlay: OVERLAY_ON });
}

function degrade(cluster: RollingCluster, name: string, phase: Degradation["phase"]): void {
  const evidence = ["b", "c"].map((by) => ({ kind: "delay", value: 300, by: idOf(by) }) as const);
  const degradation = { phase, sinceMs: cluster.now, relapses: 0, evidence };
  cluster.apply({ kind: "node-degradation", node: idOf(name), degradation });
}

function nodeA({ state }: RollingCluster) {
  return present(state.nodes.get(idOf("a")), "the node exists");
}

function conditionOfA(cluster: RollingCluster, isCalm = false) {
  return degradedConditions(cluster.state, nodeA(cluster), isCalm)[0];
}

test("a task moves without a gap, but not again within an hour", () => {
  const cluster = clusterOf({});
  degrade(cluster, "a", "avoided");
  cluster.run(60);
  expect(places(cluster)).toBe("a");
  degrade(cluster, "a", "evacuated");
  for (let second = 0; second < 60; second++) {
    cluster.run(1);
    expect(cluster.live("j").some(isUp)).toBe(true);
  }
  expect(places(cluster)).toBe("b");
  degrade(cluster, "a", "over");
  expect(cluster.state.nodes.get(idOf("a"))?.spreadFromMs).toBe(cluster.now + 3_600_000);
  degrade(cluster, "b", "evacuated");
  cluster.run(600);
  expect(places(cluster)).toBe("b");
  cluster.now += 3_600_000;
  cluster.run(60);
  expect(places(cluster)).not.toBe("b");
});

test.for([
  ["a volume", { volumes: [VOLUME] }],
  ["at-most-one", { partition: "at-most-one" }],
  ["stop-first", { update: { order: "stop-first" } }],
  ["batch work", { type: "batch" }],
] as const)("a task with %s stays", ([, base]) => {
  const cluster = clusterOf(base);
  const before = cluster.ids;
  degrade(cluster, "a", "evacuated");
  cluster.run(60);
  expect(cluster.ids).toEqual(before);
  expect(cluster.task("j", "web", 1).moving).toBeUndefined();
});

test.for(["closed", "degraded", "failing"])(
  "the last replica stays if the others are %s",
  (how) => {
    const cluster = clusterOf({});
    const { id } = cluster.task("j", "web", 1);
    for (const name of ["b", "c"])
      if (how === "closed") setAvailability(cluster, name, "cordoned");
      else if (how === "degraded") degrade(cluster, name, "avoided");
      else cluster.troubles.set(idOf(name), "dies");
    degrade(cluster, "a", "evacuated");
    cluster.run(300);
    expect(cluster.live("j").map((task) => task.id)).toEqual([id]);
    expect(cluster.state.tasks.size).toBeLessThanOrEqual(how === "failing" ? 4 : 1);
  },
);

test("new tasks avoid the node unless no other fits, and return when it has recovered", () => {
  const cluster = clusterOf({ replicas: 3 });
  degrade(cluster, "a", "avoided");
  cluster.update("v2");
  cluster.run(120);
  expect(places(cluster)).not.toContain("a");
  degrade(cluster, "a", "over");
  cluster.run(120);
  expect(places(cluster)).toContain("a");
  degrade(cluster, "a", "avoided");
  cluster.update("v2", { replicas: 3, maxPerNode: 1, environment: { A: "1" } });
  cluster.run(120);
  expect(cluster.live("j").filter(isUp)).toHaveLength(3);
});

test.for([
  ["is well", false, false, "a"],
  ["is degraded", true, false, "b"],
  ["returns with symptoms", false, true, "b"],
] as const)("a returning node that %s", ([, isDegraded, looksSick, place]) => {
  const cluster = clusterOf({});
  const { id } = cluster.task("j", "web", 1);
  if (isDegraded) degrade(cluster, "a", "avoided");
  cluster.liveness("a", "down");
  cluster.run(30);
  const back = { node: idOf("a"), liveness: "ready", stillRunning: [id], reason: "" } as const;
  cluster.apply({ kind: "node-liveness", ...back, ...(looksSick && { looksSick }) });
  cluster.run(30);
  expect(places(cluster)).toBe(place);
});

test("its tasks get only the connections that no other task can take, and keep their names", () => {
  const overlay = { address: null, ports: [] };
  const cluster = clusterOf({ replicas: 2, overlay });
  degrade(cluster, "a", "avoided");
  const rows = cluster.live("j").flatMap((task) => endpointRow(task, cluster.state) ?? []);
  for (const choose of [targetsOf, innerTargetsOf]) {
    expect(choose(rows, new Set())).toMatchObject([{ node: idOf("b") }]);
    expect(choose(rows, new Set([idOf("b")]))).toMatchObject([{ node: idOf("a") }]);
  }
  expect(reachableOf(rows, new Set())).toHaveLength(2);
});

test("the condition has the evidence and the command for data, until a user ends it", () => {
  const cluster = clusterOf({ volumes: [VOLUME] });
  degrade(cluster, "a", "avoided");
  cluster.apply({ kind: "node-facts", node: idOf("a"), facts: nodeA(cluster) });
  expect(conditionOfA(cluster)).toMatchObject({
    cause: expect.stringContaining("round trips from b and c to a take 300 ms longer"),
    remedy: { arguments: ["node", "drain", "a", "--with-data"] },
  });
  expect(conditionOfA(cluster, true)).toMatchObject({
    cause: expect.stringMatching(/That has ended.* well for 1 minute,/),
    remedy: null,
  });
  setAvailability(cluster, "a", "active");
  expect(conditionOfA(cluster)).toBeUndefined();
});

test.for(["evacuated", "over"] as const)(
  "after %s, a user spreads the replicas, but not at once",
  (phase) => {
    const cluster = clusterOf({ replicas: 3 });
    degrade(cluster, "a", "evacuated");
    cluster.run(120);
    degrade(cluster, "a", phase);
    setAvailability(cluster, "a", "active");
    cluster.run(10);
    expect(places(cluster)).not.toContain("a");
    cluster.run(120);
    expect(places(cluster)).toContain("a");
  },
);

test.for(["avoided", "reported"] as const)("data moves last to a node that is %s", (phase) => {
  const cluster = clusterOf({ volumes: [VOLUME] });
  degrade(cluster, "b", phase);
  const record = present([...cluster.state.volumes.values()][0], "the volume has a record");
  expect(ownersInOrder(cluster.state, record).map(({ name }) => name)).toEqual(["c", "b"]);
});

test("replicas on one node are named only while another node could take one", () => {
  const cluster = clusterOf({});
  const together = () => togetherConditions(cluster.state, new Set(["j"]), cluster.now);
  for (const name of ["b", "c"]) setAvailability(cluster, name, "cordoned");
  cluster.update("v1", { replicas: 2 });
  cluster.run(60);
  expect([places(cluster), together()]).toEqual([expect.stringMatching(/^a\W?a$/), []]);
  setAvailability(cluster, "b", "active");
  expect(together()).toMatchObject([{ summary: "All replicas of j.web run on a" }]);
});

test("the view of a degraded node has the evidence", () => {
  const cluster = clusterOf({});
  degrade(cluster, "a", "avoided");
  const view = nodeView(cluster.state, nodeA(cluster), {
    manager: null,
    voters: new Set(),
    learners: new Set(),
    usage: () => null,
    suspectedBy: () => [],
    isUndialable: () => false,
    rttMs: () => null,
    nowMs: cluster.now,
    timeMs: cluster.now,
    massFailurePercent: 50,
  });
  expect(view.degradedBecause).toEqual([expect.stringMatching(/(?=.*300 ms).*b and c/)]);
});
