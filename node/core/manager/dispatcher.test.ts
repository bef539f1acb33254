import { expect, test } from "vitest";
import { present } from "../../../lib/assert.ts";
import { bareStatus } from "../../../runtime/docker/status/last-statuses.ts";
import { jobPut, serviceSpec, taskReport, TestCluster } from "../../../test/fixtures/cluster.ts";
import { NodeWorld } from "../../../test/fixtures/node-world.ts";
import { TICK_MS } from "../timing.ts";
import { isChange } from "./dispatcher.ts";

test.each([300, 1_000, 2_500, 4_000])(
  "reports that found the log full for %i ms are committed as soon as it has room",
  (fullMs) => {
    const { world, a: manager } = NodeWorld.founded();
    const worker = world.join("b", manager, { mayVote: false });
    world.pass(1_000);
    manager.write(jobPut("j", serviceSpec("s", { replicas: 2 })), "job");
    world.pass(5_000);
    const { raft, state } = manager.node.replica;
    const id = present(state.tasksOfNode(worker.id)[0], "the worker has a task").id;
    const propose = raft.propose.bind(raft);

    raft.propose = () => ({ kind: "refused", reason: "overloaded" });
    const status = { ...bareStatus(id, "exited"), exitCode: 1, startedAtMs: world.now };
    worker.deliver({ kind: "container", status });
    world.pass(fullMs);
    expect(state.tasks.get(id)).toMatchObject({ attempts: 1, exitCode: null });
    raft.propose = propose;
    world.pass(2 * TICK_MS);

    expect(state.tasks.get(id)?.exitCode).toBe(1);
  },
);

test("reports that wait for room in the log are not passed by later ones", () => {
  const { world, a: manager } = NodeWorld.founded();
  const first = world.join("b", manager, { mayVote: false });
  const second = world.join("c", manager, { mayVote: false });
  world.pass(1_000);
  manager.write(jobPut("j", serviceSpec("s", { replicas: 3 })), "job");
  world.pass(5_000);
  const { raft, state } = manager.node.replica;
  const tasks = () => [first, second].flatMap(({ id }) => state.tasksOfNode(id));
  const propose = raft.propose.bind(raft);

  // Only the first worker's batch is too large for the room that is left.
  raft.propose = (data: Uint8Array) =>
    Buffer.from(data).includes(first.id)
      ? { kind: "refused", reason: "overloaded" }
      : propose(data);
  for (const { id, node } of tasks()) {
    const status = { ...bareStatus(id, "exited"), exitCode: 1, startedAtMs: world.now };
    (node === first.id ? first : second).deliver({ kind: "container", status });
    world.pass(2 * TICK_MS);
  }
  expect(tasks().map(({ exitCode }) => exitCode)).toEqual([null, null]);
  raft.propose = propose;
  world.pass(2 * TICK_MS);

  expect(tasks().map(({ exitCode }) => exitCode)).toEqual([1, 1]);
});

test("every field of a report that the state stores counts as a change, except times", () => {
  const cluster = new TestCluster();
  cluster.admit("a");
  cluster.put("shop", serviceSpec("web"));
  cluster.pass();
  cluster.report(cluster.task("shop", "web", 1), "preparing");
  const task = cluster.task("shop", "web", 1);
  const same = taskReport(task.id, "preparing");
  expect(isChange(same, task)).toBe(false);
  for (const change of [
    { state: "starting" },
    { healthy: false },
    { attempts: 2 },
    { isFailing: true },
    { exitCode: 1 },
    { message: "no answer; trying again" },
  ] as const) {
    expect([change, isChange({ ...same, ...change }, task)]).toEqual([change, true]);
  }
});
