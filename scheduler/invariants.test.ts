import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { portKey } from "../state/jobs/allocation.ts";
import { ClusterState, decodeEnvelope, encodeEnvelope } from "../state/cluster.ts";
import type { Command, Envelope, PlanAction } from "../state/command.ts";
import type { NodeId } from "../state/ids.ts";
import type { Outcome } from "../state/outcome.ts";
import { isTerminal, type Task, type TaskState, TRANSITIONS } from "../state/tasks/task.ts";
import { usesData } from "../state/tasks/volume.ts";
import { nodeFacts, serviceSpec, TestCluster } from "../test/fixtures/cluster.ts";
import { action, JOBS, NODES, perform, STATES, VOLUMES } from "../test/fixtures/random-cluster.ts";
import { HISTORY_MS } from "./reconcile.ts";
import { schedule } from "./schedule.ts";

function checkAllocations(state: ClusterState): void {
  const placed = new Map<NodeId, Task[]>([...state.nodes.keys()].map((node) => [node, []]));
  for (const task of state.tasks.values()) {
    if (task.node !== null && !isTerminal(task.state)) placed.get(task.node)?.push(task);
  }
  for (const [node, tasks] of placed) {
    const sum = (of: (task: Task) => number): number =>
      tasks.reduce((total, task) => total + of(task), 0);
    const ports = tasks.flatMap((task) => task.ports.map(portKey));
    expect(new Set(ports).size, "no host port twice").toBe(ports.length);
    expect(state.allocated(node)).toMatchObject({
      tasks: tasks.length,
      resources: {
        cpuMilli: sum((task) => task.spec.reservations.cpuMilli),
        memoryMib: sum((task) => task.spec.reservations.memoryMib),
        diskMib: sum((task) => task.spec.reservations.diskMib),
      },
      unreserved: {
        cpu: sum((task) => (task.spec.reservations.cpuMilli === 0 ? 1 : 0)),
        memory: sum((task) => (task.spec.reservations.memoryMib === 0 ? 1 : 0)),
      },
    });
    const held = state.allocated(node).hostPorts;
    expect([held.size, ports.filter((port) => !held.has(port))]).toEqual([ports.length, []]);
    const creation = [...state.tasks.values()].filter((task) => task.node === node);
    expect(state.tasksOfNode(node), "tasks are in the order of their creation").toEqual(creation);
  }
}

function checkSlots(state: ClusterState): void {
  const counts = new Map<TaskState, number>();
  for (const task of state.tasks.values())
    counts.set(task.state, (counts.get(task.state) ?? 0) + 1);
  expect(STATES.map((each) => state.taskCount(each))).toEqual(
    STATES.map((each) => counts.get(each) ?? 0),
  );
  for (const { job } of state.tasks.values()) {
    expect(state.jobs.has(job), "a removed job has no tasks").toBe(true);
  }
  for (const job of state.jobs.keys()) {
    let total = 0;
    for (const slots of state.slotsOfJob(job).values()) {
      for (const tasks of slots.values()) {
        total += tasks.length;
        const live = tasks.filter((task) => !isTerminal(task.state) && task.desired === "running");
        const others = live.filter((task) => task !== tasks.at(-1)).map(({ trial }) => trial);
        expect([[], ["beside"]], "only one successor beside the last task").toContainEqual(others);
      }
    }
    expect(total).toBe(state.tasksOfJob(job).length);
  }
}

/** Lists forbidden effects of one command on a task, such as a step back to an earlier state. */
function violations(before: Task | undefined, after: Task, state: ClusterState): string[] {
  const found: string[] = [];
  const node = after.node === null ? undefined : state.nodes.get(after.node);
  if (before !== undefined) {
    const isBack =
      before.state === "lost" && after.state === "running" && node?.liveness === "ready";
    const forward =
      before.state === after.state || TRANSITIONS[before.state].includes(after.state) || isBack;
    if (!forward) found.push(`${after.id}: ${before.state} to ${after.state}`);
    if (before.node !== null && before.node !== after.node) found.push(`${after.id} moved`);
    if (before.desired === "stopped" && after.desired === "running")
      found.push(`${after.id} should run again`);
  }
  if (after.state !== "assigned" || before?.state === "assigned") return found;
  if (node?.liveness !== "ready" || node.leaving || !node.mayWork)
    return [...found, `${after.id}: its node takes no tasks`];
  const { cpuMilli, memoryMib } = state.allocated(node.id).resources;
  if (cpuMilli > node.resources.cpuMilli || memoryMib > node.resources.memoryMib)
    found.push(`${node.id} is oversold`);
  return found;
}

function checkAll(found: readonly string[], state: ClusterState): void {
  expect(found).toEqual([]);
  checkAllocations(state);
  checkSlots(state);
  const live = [...state.tasks.values()].filter(
    (task) => task.node !== null && !isTerminal(task.state),
  );
  const away = [...state.volumes.values()].flatMap((record) =>
    live.filter((task) => usesData(task, record) && task.node !== record.node),
  );
  expect(away, "a task runs only where its data is").toEqual([]);
}

/** Checks all invariants after every command. */
class CheckedCluster extends TestCluster {
  override apply(command: Command, key: string | null = null): Outcome {
    const before = new Map(this.state.tasks);
    const outcome = super.apply(command, key);
    const found = [...this.state.tasks.values()].flatMap((task) => {
      const old = before.get(task.id);
      return old === task ? [] : violations(old, task, this.state);
    });
    checkAll(found, this.state);
    return outcome;
  }
}

describe("after any sequence of commands", () => {
  it("the invariants hold, and every replica has the same state", async () => {
    await fc.assert(
      fc.property(fc.array(action, { minLength: 20, maxLength: 60, size: "max" }), (actions) => {
        const cluster = new CheckedCluster();
        const plans: (readonly PlanAction[])[] = [];
        // Start with running tasks, so that most runs have something that can go wrong.
        cluster.admit("a", "b");
        cluster.put("j", serviceSpec("s", { replicas: 4 }));
        cluster.put("k", serviceSpec("s", { replicas: 1, volumes: VOLUMES }));
        cluster.settle();
        for (const step of actions) perform(cluster, step, plans);
        expect(replayed(cluster.log)).toEqual(comparedParts(cluster.state));
      }),
      { numRuns: 100 },
    );
  });

  it("everything that fits runs in the end, and the scheduler has nothing left to do", async () => {
    await fc.assert(
      fc.property(fc.array(action, { maxLength: 40, size: "max" }), (actions) => {
        const cluster = new TestCluster();
        const plans: (readonly PlanAction[])[] = [];
        for (const step of actions) perform(cluster, step, plans);
        // Bring all nodes back, and let so much time pass that every wait after a rejection ends.
        for (const name of NODES) cluster.admitWith(name, nodeFacts(name));
        for (let i = 0; i < 20; i++) {
          cluster.now += 100_000;
          cluster.settle();
        }
        for (const job of JOBS) {
          cluster.put(job, serviceSpec("s", { replicas: 3, image: "nginx:9" }));
        }
        cluster.settle();
        cluster.now += HISTORY_MS;
        cluster.settle();
        for (const job of JOBS) {
          const live = cluster.live(job);
          expect(live.map((task) => `${task.state} ${task.spec.image}`)).toEqual(
            Array.from({ length: 3 }, () => "running nginx:9"),
          );
          expect(cluster.state.tasksOfJob(job), "ended tasks are forgotten").toEqual(live);
        }
        expect(schedule(cluster.state, cluster.now, 10, cluster.passOptions)).toMatchObject({
          actions: [],
          hasMore: false,
          wakeAtMs: null,
        });
      }),
      { numRuns: 100 },
    );
  });
});

/** Everything that must be equal on two replicas. */
function comparedParts(state: ClusterState): readonly unknown[] {
  return [
    state.hash(),
    [...state.tasks.values()],
    [...state.nodes.values()],
    [...state.jobs.values()],
  ];
}

/** Applies the log to a new replica, which receives it as bytes. */
function replayed(log: readonly Envelope[]): readonly unknown[] {
  const state = new ClusterState();
  for (const [i, envelope] of log.entries())
    state.apply(i + 1, decodeEnvelope(encodeEnvelope(envelope)));
  return comparedParts(state);
}
