import { describe, expect, test } from "vitest";
import type { VolumeSpec } from "../state/spec.ts";
import { isTerminal } from "../state/tasks/task.ts";
import { idOf, serviceSpec, TestCluster } from "../test/fixtures/cluster.ts";

const NAMES = Array.from({ length: 12 }, (_, i) => `n${i + 1}`);
const VOLUME: VolumeSpec = {
  kind: "named",
  name: "data",
  target: "/data",
  readOnly: false,
  driver: null,
  shared: false,
};

/** A cluster of 12 nodes on which only some can run the tasks of job `j`. */
class Picky {
  readonly cluster: TestCluster = new TestCluster();
  /** The nodes on which tasks were started or refused, in this order. */
  readonly tried: string[] = [];
  readonly #capable: ReadonlySet<string>;
  /** How a node that cannot run the task says so. */
  readonly #answer: "rejected" | "failing";

  constructor(capable: readonly string[], answer: "rejected" | "failing") {
    this.#capable = new Set(capable.map(idOf));
    this.#answer = answer;
    this.cluster.admit(...NAMES);
  }

  /** Lets the scheduler and the workers take turns this many times. */
  run(rounds: number): this {
    for (let round = 0; round < rounds; round++) {
      this.cluster.pass();
      for (const task of this.cluster.live("j")) {
        if (task.node === null) continue;
        const isNew = task.state === "assigned";
        if (isNew) this.tried.push(this.cluster.state.nodes.get(task.node)?.name ?? "");
        if (task.desired === "stopped") this.cluster.report(task, "stopped", { startedAtMs: 1 });
        else if (this.#capable.has(task.node))
          this.cluster.report(task, "running", { startedAtMs: 1 });
        else if (this.#answer === "rejected") this.cluster.report(task, "rejected");
        else {
          const failure = { healthy: false, isFailing: true, startedAtMs: 1, message: "exit 1" };
          this.cluster.report(task, "running", failure);
        }
      }
      // A worker takes much longer to detect a failing task than a rejected task.
      this.cluster.now += this.#answer === "rejected" ? 100 : 10_000;
    }
    return this;
  }

  running(): number {
    const tasks = this.cluster.live("j");
    return tasks.filter(({ state, healthy }) => state === "running" && healthy !== false).length;
  }
}

describe.each(["rejected", "failing"] as const)("if most nodes answer %s", (answer) => {
  test("the slot tries each of them once, without a wait, until one can run it", () => {
    const picky = new Picky(["n9"], answer);
    picky.cluster.put("j", serviceSpec("s"));
    picky.run(50);
    expect(picky.running()).toBe(1);
    expect(new Set(picky.tried).size).toBe(picky.tried.length);
  });

  test("all replicas learn from the first failures", () => {
    const picky = new Picky(["n9"], answer);
    picky.cluster.put("j", serviceSpec("s", { replicas: 20 }));
    picky.run(100);
    expect(picky.running()).toBe(20);
    expect(picky.tried.length).toBeLessThan(20 + 20 + NAMES.length);
  });

  test("a new version of the service may use all nodes again", () => {
    const picky = new Picky(["n9"], answer);
    picky.cluster.put("j", serviceSpec("s"));
    picky.run(50);
    const before = picky.tried.length;
    picky.cluster.put("j", serviceSpec("s", { image: "nginx:2", replicas: 12 }));
    picky.run(300);
    expect(new Set(picky.tried.slice(before)).size).toBe(NAMES.length);
    expect(picky.running()).toBe(12);
  });
});

test("if no node can run the service, its tasks don't wander from node to node", () => {
  const failing = new Picky([], "failing");
  failing.cluster.put("j", serviceSpec("s", { replicas: 2 }));
  failing.run(200);
  expect(failing.tried.length).toBeLessThanOrEqual(NAMES.length + 2);
  expect(failing.cluster.live("j")).toHaveLength(2);
});

test("if all nodes reject a task, they are tried again in turn, ever more rarely", () => {
  const picky = new Picky([], "rejected");
  picky.cluster.put("j", serviceSpec("s"));
  picky.run(18_000);
  const again = picky.tried.slice(NAMES.length);
  expect(new Set(picky.tried.slice(0, NAMES.length)).size).toBe(NAMES.length);
  expect(again.length).toBeGreaterThan(20);
  expect(again.length).toBeLessThan(40);
  expect(again.slice(0, NAMES.length)).toEqual(picky.tried.slice(0, NAMES.length));
  expect(picky.cluster.state.tasksOfJob("j").length).toBeLessThanOrEqual(NAMES.length + 3);
});

describe("a service with data", () => {
  test("may use another node as long as its task has never started", () => {
    const picky = new Picky(["n9"], "rejected");
    picky.cluster.put("j", serviceSpec("db", { volumes: [VOLUME] }));
    picky.run(50);
    expect(picky.running()).toBe(1);
    expect([...picky.cluster.state.volumes.values()]).toMatchObject([{ node: idOf("n9") }]);
  });

  test.each(["rejected", "failing"] as const)(
    "stays with its data when its node answers %s after a start",
    (answer) => {
      const picky = new Picky(["n1"], answer);
      picky.cluster.put("j", serviceSpec("db", { volumes: [VOLUME] }));
      picky.cluster.pass();
      const first = picky.cluster.task("j", "db", 1);
      picky.cluster.report(first, "running", { startedAtMs: 1 });
      const home = first.node;
      const failure = { healthy: false, isFailing: true, startedAtMs: 1 };
      picky.cluster.report(first, answer === "rejected" ? "rejected" : "running", failure);
      for (let round = 0; round < 100; round++) {
        picky.cluster.pass();
        picky.cluster.now += 1_000;
        const task = picky.cluster.task("j", "db", 1);
        expect(task.node).toBe(home);
        if (isTerminal(task.state)) continue;
        picky.cluster.report(task, answer === "rejected" ? "rejected" : "running", failure);
      }
    },
  );
});

test.each(["none", "on-failure", "any"] as const)(
  "a task that cannot be created moves with the restart condition %s",
  (condition) => {
    const cluster = new TestCluster();
    cluster.admit("a", "b");
    cluster.put("j", serviceSpec("s", { restart: { ...serviceSpec("s").restart, condition } }));
    cluster.pass();
    cluster.report(cluster.task("j", "s", 1), "preparing", { isFailing: true, attempts: 0 });
    cluster.settle();
    expect(cluster.task("j", "s", 1)).toMatchObject({ node: idOf("b"), state: "running" });
  },
);
