import { expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { jobPut, serviceSpec } from "../../test/fixtures/cluster.ts";
import { NodeWorld } from "../../test/fixtures/node-world.ts";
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
