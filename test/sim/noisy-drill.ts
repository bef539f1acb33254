import { present } from "../../lib/assert.ts";
import type { ClusterState } from "../../state/cluster.ts";
import { jobPut, liveOf, managerBut, REPLICAS, waitFor } from "./partition-drills.ts";
import { Violation } from "./violation.ts";
import type { SimWorld } from "./world.ts";

const STEADY = "steady";
const NEW = "new";
const NOISY = "noisy";
const NOISY_REPLICAS = 100;
const SUBMIT_EVERY_MS = 100;
const RAGE_MS = 6_000;
/** How long the tasks of a quiet job may take to start. Without a noisy job they take 0.3 s. */
const START_MS = 1_500;
const LONG_MS = 30_000;

/**
 * Submits a broken job with many replicas again and again, each time with a change. Checks that
 * tasks of other jobs still start quickly, and that these jobs keep their history.
 */
export function rage(world: SimWorld): void {
  put(world, STEADY, REPLICAS, 0);
  if (!waitFor(world, null, LONG_MS, (state) => runs(state, STEADY))) return;
  const endMs = world.queue.nowMs + RAGE_MS;
  const submit = (nth: number): void => {
    put(world, NOISY, world.queue.nowMs < endMs ? NOISY_REPLICAS : 0, nth);
    if (world.queue.nowMs < endMs) world.queue.after(SUBMIT_EVERY_MS, () => submit(nth + 1));
  };
  submit(0);
  world.until(world.queue.nowMs + RAGE_MS / 2);
  put(world, NEW, REPLICAS, 0);
  const manager = present(managerBut(world, null), "no node has failed");
  const state = present(manager.node, "it manages").replica.state;
  const task = present(state.tasksOfSlot(STEADY, "web", 1).at(-1), "the job runs").id;
  const command = { kind: "task-stop", task } as const;
  manager.request({ kind: "write", key: "stop-steady", command }, LONG_MS, () => {});
  const isReplaced = (now: ClusterState): boolean =>
    now.tasks.get(task)?.state === "stopped" && runs(now, STEADY);
  if (!waitFor(world, null, START_MS, (now) => runs(now, NEW) && isReplaced(now)))
    throw new Violation("fair shares", `beside a noisy job, tasks took more than ${START_MS} ms`);
  world.until(endMs + LONG_MS);
  if (!state.tasks.has(task))
    throw new Violation("fair shares", "a noisy job took the history of another one");
}

function put(world: SimWorld, job: string, replicas: number, nth: number): void {
  const first = jobPut(job, "at-least-one", false);
  const image = job === NOISY ? "missing" : "sim";
  const environment = { NTH: String(nth) };
  const services = first.spec.services.map((service) => ({
    ...service,
    image,
    environment,
    replicas,
  }));
  const command = { ...first, spec: { ...first.spec, services } };
  const key = `put-${job}-${nth}`;
  managerBut(world, null)?.request({ kind: "write", key, command }, LONG_MS, () => {});
}

function runs(state: ClusterState, job: string): boolean {
  const running = liveOf(state, job).filter((task) => task.state === "running");
  return running.length === REPLICAS;
}
