import { expect, test } from "vitest";
import { HISTORY_MS } from "../../../scheduler/reconcile.ts";
import type { ServiceSpec } from "../../../state/spec.ts";
import { every } from "../../../test/fixtures/calendar.ts";
import { serviceSpec, TestCluster } from "../../../test/fixtures/cluster.ts";
import { RollingCluster } from "../../../test/fixtures/rolling-cluster.ts";
import { nodeView } from "../../../test/fixtures/views.ts";
import { ServiceCensus, type ServiceFigures } from "./services.ts";
import { clusterMetricsText } from "./text.ts";

const { restart } = serviceSpec("s");
const ONCE = { ...restart, condition: "none" } as const;

/** A cluster with the service `j.s`, and a function that returns its figures. */
function clusterWith(spec: Partial<ServiceSpec>): [TestCluster, () => ServiceFigures | undefined] {
  const cluster = new TestCluster();
  cluster.admit("a");
  cluster.put("j", serviceSpec("s", spec));
  cluster.settle();
  const census = new ServiceCensus();
  return [cluster, () => census.take(cluster.state)[0]];
}

test("a task without room is wanted and pending, until its service is stopped", () => {
  const reservations = { cpuMilli: 3_000, memoryMib: 0, diskMib: 0 };
  const [cluster, figures] = clusterWith({ replicas: 2, reservations });
  expect(figures()).toMatchObject({ wanted: 2, running: 1, healthy: 1, pending: 1 });
  cluster.report(cluster.task("j", "s", 1), "running", { healthy: false });
  expect(figures()).toMatchObject({ wanted: 2, running: 1, healthy: 0 });
  cluster.apply({ kind: "job-stop", job: "j", service: null });
  cluster.settle();
  expect(figures()).toMatchObject({ wanted: 0, running: 0, pending: 0 });
});

test.each([
  ["complete", { type: "batch", restart: ONCE }, { kind: "batch", wanted: 0, failed: 0 }],
  ["failed", { type: "batch", restart: ONCE }, { kind: "batch", wanted: 1, failed: 1 }],
  ["complete", { restart: ONCE }, { kind: "service", wanted: 0 }],
  ["complete", { restart: { ...restart, condition: "on-failure" } }, { wanted: 1, healthy: 0 }],
] as const)("a task is %s in %j", (end, spec, expected) => {
  const [cluster, figures] = clusterWith(spec);
  cluster.report(cluster.task("j", "s", 1), end);
  cluster.settle();
  expect(figures()).toMatchObject(expected);
});

test("restarts begin at 0, and do not fall when the state forgets a task", () => {
  const [cluster, figures] = clusterWith({});
  const start = (attempts: number): number | undefined => {
    cluster.report(cluster.task("j", "s", 1), "running", { attempts });
    return figures()?.restarts;
  };
  expect([start(5), start(7), start(7)]).toEqual([0, 2, 2]);
  const first = cluster.task("j", "s", 1).id;
  cluster.apply({ kind: "task-restart", task: first });
  cluster.settle();
  cluster.now += 2 * HISTORY_MS;
  cluster.settle();
  expect(cluster.state.tasks.has(first)).toBe(false);
  expect([start(1), start(2)]).toEqual([2, 3]);
});

test("a schedule shows its last success while the history has it", () => {
  const schedule = every(60, { history: 2 });
  const [cluster, figures] = clusterWith({ type: "batch", restart: ONCE, schedule });
  const run = (end: "complete" | "failed"): ServiceFigures["cron"] | undefined => {
    cluster.now += 60_000;
    cluster.settle();
    cluster.report(cluster.task("j", "s", 1), end);
    cluster.settle();
    return figures()?.cron;
  };
  expect(figures()).toMatchObject({ kind: "cron", wanted: 0, cron: null });
  const lastSuccessMs = cluster.now + 60_000 + cluster.state.dateOffsetMs;
  expect(run("complete")).toEqual({ lastSuccessMs, hasFailed: false });
  expect(run("failed")).toEqual({ lastSuccessMs, hasFailed: true });
  expect(run("failed")).toEqual({ lastSuccessMs: 0, hasFailed: true });
  expect(figures()?.wanted).toBe(0);
  cluster.apply({ kind: "job-stop", job: "j", service: null });
  expect(figures()?.cron).toBeNull();
});

test.each([
  ["pause", "paused"],
  ["rollback", "failed"],
] as const)("an update that fails with the action %s is %s", (failureAction, state) => {
  const cluster = new RollingCluster({ update: { failureAction } });
  const rollout = (): unknown => new ServiceCensus().take(cluster.state)[0]?.rollout;
  expect(rollout()).toBeNull();
  cluster.update("dies");
  expect(rollout()).toBe("updating");
  cluster.run(120);
  expect(rollout()).toBe(state);
  cluster.update("v2");
  cluster.run(120);
  expect(rollout()).toBeNull();
});

test.each(["down", "left"] as const)(
  "a node that is %s has no reports, and breaks no tunnel",
  (status) => {
    const overlay = { status: "on", subnet: "", port: 1, unreachable: ["b", "c"] } as const;
    const text = clusterMetricsText(
      [],
      [
        nodeView({ id: "1", name: 'a"\\\n', overlay }),
        nodeView({ id: "2", name: "b", status, overlay }),
      ],
      { proxies: [], routes: [], fault: null },
    );
    expect(text.match(/^orch_node_broken_tunnels.*/gm)).toEqual([
      String.raw`orch_node_broken_tunnels{node="1",node_name="a\"\\\n"} 1`,
    ]);
    expect(text).toContain(`orch_node_status{node="2",node_name="b",state="${status}"} 1\n`);
    expect(text).toContain('orch_node_status{node="2",node_name="b",state="ready"} 0\n');
  },
);
