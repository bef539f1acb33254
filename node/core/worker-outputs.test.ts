import { expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { jobPut, serviceSpec } from "../../test/fixtures/cluster.ts";
import { pinnedTo } from "../../test/fixtures/node-names.ts";
import { NodeWorld } from "../../test/fixtures/node-world.ts";
import { NEVER } from "../../test/fixtures/worker-bench.ts";
import { REPORT_HOLD_MS } from "./timing.ts";

/** A task on a worker whose disk hangs. The task was told to stop, and its container has ended. */
function stoppedOnHungDisk() {
  const { world, a: manager } = NodeWorld.founded();
  const worker = world.join("b", manager, { mayVote: false });
  world.pass(1_000);
  manager.write(jobPut("j", serviceSpec("s", { replicas: 2 })), "job");
  world.pass(5_000);
  const { state } = manager.node.replica;
  const id = present(state.tasksOfNode(worker.id)[0], "the worker has a task").id;
  worker.isSlow = true;
  manager.write({ kind: "task-stop", task: id }, "stop");
  world.until("the end", () => worker.machine.containers.get(id)?.status.state === "exited");
  const mend = () => {
    worker.isSlow = false;
    worker.sync();
    world.pass(1_000);
  };
  return { world, manager, worker, mend, task: () => state.tasks.get(id) };
}

test("a task that ends while the disk hangs is not shown as running, and not as ended", () => {
  const { world, mend, task } = stoppedOnHungDisk();
  world.pass(REPORT_HOLD_MS + 1_000);
  expect(task()).toMatchObject({ state: "running", pause: "unseen" });
  mend();
  expect(task()).toMatchObject({ state: "stopped", pause: null });
});

test("a new session reports no end that the worker could forget", () => {
  const { world, manager, worker, mend, task } = stoppedOnHungDisk();
  worker.deliver({ kind: "peer-lost", peer: manager.id });
  world.pass(2_000);
  expect(worker.node.manager).toBe(manager.id);
  expect(task()?.state).toBe("running");
  mend();
  expect(task()?.state).toBe("stopped");
});

/** A worker whose disk hangs from the moment at which it has created a container. */
function createdOnHungDisk(changes: Partial<ServiceSpec>) {
  const { world, a: manager } = NodeWorld.founded();
  const worker = world.join("b", manager, { mayVote: false });
  world.pass(1_000);
  worker.isSlow = true;
  manager.write(jobPut("j", serviceSpec("s", { ...pinnedTo("b"), ...changes })), "job");
  const { state } = manager.node.replica;
  const { containers } = worker.machine;
  world.until("the assignment", () => worker.node.worker.assignments.length > 0);
  const { id } = present(state.tasksOfNode(worker.id)[0], "the worker has a task");
  const container = () => containers.get(id);
  world.until("the container", () => {
    worker.sync();
    return container() !== undefined;
  });
  world.settle();
  const mend = () => {
    worker.isSlow = false;
    world.pass(1_000);
  };
  return { world, manager, id, mend, container, task: () => state.tasks.get(id) };
}

test("a task that is rejected while the disk hangs is never shown as running", () => {
  const { world, mend, task } = createdOnHungDisk({ command: ["missing"] });
  world.pass(REPORT_HOLD_MS + 1_000);
  expect(task()?.state).toBe("starting");
  mend();
  expect(task()?.state).toBe("rejected");
});

test("a task that is told to stop while its start waits for the disk does not start", () => {
  const once = { type: "batch", restart: NEVER } as const;
  const { world, manager, id, mend, container, task } = createdOnHungDisk(once);
  const created = present(container(), "it was created");
  manager.write({ kind: "task-stop", task: id }, "stop");
  world.pass(500);
  mend();
  expect(created.run).toBe(0);
  expect(task()).toMatchObject({ state: "stopped", attempts: 0, startedAtMs: null });
});
