import { expect, test } from "vitest";
import { idOf, serviceSpec, type TestCluster } from "../../test/fixtures/cluster.ts";
import { allOnA, places, runFor, setAvailability } from "../../test/fixtures/maintenance.ts";
import { planRebalance } from "../maintenance/rebalance.ts";
import { HISTORY_MS } from "../reconcile.ts";
import type { ServiceSpec } from "../../state/spec.ts";

/* node/core/ties.test.ts has each kind of tie. These are the other reasons for which tasks move. */

const TIED = { options: { extraHosts: ["db:host-gateway"] } };

function startedOnA(...services: readonly ServiceSpec[]): TestCluster {
  const cluster = allOnA(...services);
  for (const task of cluster.live("j"))
    cluster.report(task, "running", { startedAtMs: cluster.now, attempts: 2 });
  return cluster;
}

function degrade(cluster: TestCluster): void {
  const degradation = {
    phase: "evacuated",
    sinceMs: cluster.now,
    relapses: 0,
    evidence: [],
  } as const;
  cluster.apply({ kind: "node-degradation", node: idOf("a"), degradation });
}

function rebalance(cluster: TestCluster): void {
  const moves = planRebalance(cluster.state, [...cluster.state.jobs.values()], cluster.now);
  cluster.apply({ kind: "rebalance", tasks: moves.map(({ task }) => task.id) });
}

function startAfterDays(cluster: TestCluster): void {
  cluster.apply({ kind: "job-stop", job: "j", service: null });
  cluster.settle();
  cluster.now += 2 * HISTORY_MS;
  setAvailability(cluster, "a", "cordoned");
  cluster.settle();
  cluster.apply({ kind: "job-start", job: "j", service: null });
}

test.each([degrade, rebalance, startAfterDays])("%o moves only tasks that are not tied", (act) => {
  const after = [TIED, { ...TIED, isUntied: true } as const].map((keys) => {
    const cluster = startedOnA(...["p", "q"].map((name) => serviceSpec(name, keys)));
    act(cluster);
    runFor(cluster, 100);
    return places(cluster);
  });
  expect(after).toEqual(["aa", expect.stringContaining("b")]);
});

test("the task that shows the machine goes with its job", () => {
  const cluster = startedOnA(serviceSpec("p", TIED));
  cluster.apply({ kind: "job-remove", job: "j", force: true });
  cluster.settle();
  expect([cluster.state.jobs.size, cluster.state.tasks.size]).toEqual([0, 0]);
});

test("a tied task is not preempted, and claims room only on its own node", () => {
  const memoryMib = allOnA(serviceSpec("p")).state.nodes.get(idOf("a"))?.resources.memoryMib ?? 0;
  const large = { reservations: { cpuMilli: 0, memoryMib, diskMib: 0 } };
  const onA = [{ attribute: "node.name", operator: "==", value: "a" }] as const;
  const cluster = startedOnA(serviceSpec("p", { ...TIED, ...large }));
  cluster.put("k", serviceSpec("high", { ...large, priority: 100, constraints: onA }));
  runFor(cluster, 100);
  expect([places(cluster), cluster.task("k", "high", 1).state]).toEqual(["a", "pending"]);
  cluster.apply({ kind: "job-stop", job: "j", service: null });
  runFor(cluster, 30);
  cluster.put("k", serviceSpec("high", { ...large, priority: 1, constraints: onA }));
  runFor(cluster, 30);
  cluster.apply({ kind: "job-start", job: "j", service: null });
  runFor(cluster, 100);
  expect([places(cluster), cluster.task("k", "high", 1).state]).toEqual(["a", "pending"]);
});

test("a tied task that is resumed in its container still waits for its node", () => {
  const cluster = startedOnA(serviceSpec("p", TIED));
  cluster.apply({ kind: "job-stop", job: "j", service: null, keepsContainers: true });
  runFor(cluster, 30);
  cluster.apply({ kind: "job-start", job: "j", service: null });
  cluster.pass();
  expect(cluster.task("j", "p", 1)).toMatchObject({ state: "assigned", resumptions: 1 });
  cluster.liveness("a", "down");
  runFor(cluster, 100);
  expect(cluster.task("j", "p", 1)).toMatchObject({ node: null, message: { code: "tied" } });
});
