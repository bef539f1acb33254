import { expect, test } from "vitest";
import {
  idOf,
  jobPut,
  serviceSpec,
  taskReport,
  TestCluster,
} from "../../../test/fixtures/cluster.ts";
import { NodeWorld } from "../../../test/fixtures/node-world.ts";
import { LIST_PATIENCE_MS } from "../timing.ts";
import { SessionTable } from "./worker-sessions.ts";

test.each([
  { returning: true, replacement: true, stays: "a" },
  { returning: null, replacement: null, stays: "a" },
  { returning: false, replacement: true, stays: "b" },
  { returning: false, replacement: false, stays: "a" },
])("a returning task must be healthy to win against a healthy replacement: %j", (row) => {
  const cluster = new TestCluster();
  cluster.admit("a", "b");
  cluster.put("j", serviceSpec("s"));
  cluster.settle();
  const reports = [taskReport(cluster.task("j", "s", 1).id, "running", { healthy: row.returning })];
  cluster.liveness("a", "down");
  cluster.pass();
  cluster.report(cluster.task("j", "s", 1), "running", { healthy: row.replacement });
  const sessions = new SessionTable(cluster.now);
  sessions.open(idOf("a"), 1, { reports, membersRevision: -1 }, cluster.now);
  cluster.liveness("a", "ready", sessions.stillRunning(idOf("a"), cluster.state));
  cluster.settle();
  expect(cluster.live("j").map(({ node }) => node)).toEqual([idOf(row.stays)]);
});

const SLOW_MS = LIST_PATIENCE_MS + 2_000;

test.each([
  { loadMs: SLOW_MS, listMs: 2_000, mayMove: true, stays: true },
  { loadMs: 0, listMs: SLOW_MS, mayMove: false, stays: true },
  { loadMs: 0, listMs: SLOW_MS, mayMove: true, stays: false },
  { loadMs: 0, listMs: 0, times: 3, mayMove: false, stays: true },
  { loadMs: 0, listMs: 0, times: 3, mayMove: true, stays: false },
])("a slow or repeated restart of a node costs no container that is needed: %j", (row) => {
  const { world, a } = NodeWorld.founded();
  const b = world.join("b", a, { mayVote: false });
  const { state } = a.node.replica;
  const running = (): readonly string[] =>
    state.tasksOfJob("j").flatMap((task) => (task.state === "running" ? task.id : []));
  a.write({ kind: "node-availability", node: a.id, availability: "cordoned" }, "cordon");
  a.write(jobPut("j", serviceSpec("s")), "put");
  world.pass(7_000);
  const [first] = running();
  expect([...b.machine.containers.keys()]).toEqual([first]);
  if (row.mayMove) a.write({ kind: "node-availability", node: a.id, availability: "active" }, "on");
  for (let time = 0; time < (row.times ?? 1); time++) {
    b.isUp = false;
    world.pass(10_000);
    expect(running()).not.toContain(first);
    b.start();
    b.aheadMs += row.loadMs;
    world.pass(row.listMs);
    b.runEngine();
    world.pass(3_000);
  }
  expect(running().map((id) => id === first)).toEqual([row.stays]);
});

test.each([
  { pause: "order", mayMove: false },
  { pause: "restart", mayMove: false },
  { pause: "order", mayMove: true },
] as const)("a task that is about to start again returns unless it has moved: %j", (row) => {
  const cluster = new TestCluster();
  cluster.admit("a");
  cluster.put("j", serviceSpec("s"));
  cluster.settle();
  const { id } = cluster.task("j", "s", 1);
  if (row.mayMove) cluster.admit("b");
  cluster.liveness("a", "down");
  cluster.pass();
  const sessions = new SessionTable(cluster.now);
  const reports = [taskReport(id, "running", { healthy: false, pause: row.pause })];
  sessions.open(idOf("a"), 1, { reports, membersRevision: -1 }, cluster.now);
  expect(sessions.isRunning(idOf("a"), id)).toBe(false);
  expect(sessions.isUnready(idOf("a"), id, cluster.state)).toBe(true);
  cluster.liveness("a", "ready", sessions.stillRunning(idOf("a"), cluster.state));
  cluster.settle();
  expect(cluster.live("j").map((task) => task.id === id)).toEqual([!row.mayMove]);
});
