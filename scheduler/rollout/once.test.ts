import { describe, expect, test } from "vitest";
import { onceNotices } from "../../conditions/changed-defaults/once.ts";
import { present } from "../../lib/assert.ts";
import { taskView } from "../../node/core/views/tasks/task.ts";
import { whyView } from "../../node/core/views/tasks/why.ts";
import { assignmentChange } from "../../runtime/worker/assignment.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import type { Task } from "../../state/tasks/task.ts";
import { idOf, jobPut, nodeFacts, serviceSpec, TestCluster } from "../../test/fixtures/cluster.ts";

const ALWAYS = { condition: "any", delayMs: 0, maxAttempts: null, windowMs: 5000 } as const;
const MIGRATE = serviceSpec("migrate", { restart: { ...ALWAYS, condition: "none" } });
const NEED = { isRequired: true, restarts: false } as const;
const APP = serviceSpec("app", {
  dependsOn: [{ ...NEED, service: "migrate", condition: "completed" }],
});

function toldOf({ state }: TestCluster, task: Task) {
  const node = present(task.node && state.nodes.get(task.node), "it is placed");
  return assignmentChange(new Map(), node, [task], state)?.upsert[0];
}

function noticesOf({ state }: TestCluster): readonly string[] {
  const job = present(state.jobs.get("j"), "the job exists");
  return onceNotices(job, state).map(({ service, message }) => `${service}: ${message}`);
}

/** Three nodes, and a step without retries that runs. */
class Migration extends TestCluster {
  readonly first: Task;
  readonly home: string;

  constructor(level?: number) {
    super(level);
    this.admit("a", "b", "c");
    this.put("j", MIGRATE, APP);
    this.after();
    this.report(this.task("j", "migrate", 1), "running");
    this.first = this.task("j", "migrate", 1);
    this.home = present(this.first.node, "it is placed").slice("id-".length);
  }

  after(): void {
    for (let round = 0; round < 5; round++) {
      this.now += 100_000;
      this.pass();
    }
  }

  get starts(): number {
    return new Set(this.events.flatMap((e) => (e.slot === "j.migrate.1" ? e.task : []))).size;
  }

  get shown(): string {
    const task = this.task("j", "migrate", 1);
    return `${taskView(this.state, task).state}: ${whyView(this.state, task).message}`;
  }
}

const LOSSES: Readonly<Record<string, (cluster: Migration) => unknown>> = {
  "its node is cut off": (cluster) => cluster.liveness(cluster.home, "down"),
  "its engine falls silent": (cluster) => {
    const facts = nodeFacts(cluster.home, { drivers: [] });
    cluster.apply({ kind: "node-facts", node: idOf(cluster.home), facts });
  },
  "its node is removed": (cluster) =>
    cluster.apply({ kind: "node-remove", node: idOf(cluster.home), force: true }),
  "its node joins again": (cluster) => cluster.admit(cluster.home),
};

describe("a step without retries", () => {
  test.each(Object.entries(LOSSES))("starts again only when asked, if %s", (_, lose) => {
    const cluster = new Migration();
    expect(toldOf(cluster, cluster.first)?.startsOnce).toBe(true);
    // A change from before the loss asks for nothing.
    cluster.put("j", MIGRATE, APP, serviceSpec("other"));
    cluster.after();
    lose(cluster);
    cluster.after();
    expect(cluster.starts).toBe(1);
    expect(cluster.shown).toMatch(/outcome is unknown|nobody knows whether its work was done/);
    expect(cluster.shown).toContain(`\`orch task restart ${cluster.first.id}\` runs it again`);
    expect(cluster.task("j", "app", 1).released).toBeNull();
    cluster.apply({ kind: "task-restart", task: cluster.first.id });
    cluster.after();
    expect(cluster.starts).toBe(2);
    cluster.report(cluster.task("j", "migrate", 1), "complete", { exitCode: 0 });
    cluster.after();
    expect(cluster.task("j", "app", 1).released).not.toBeNull();
  });

  test("lets its dependents start when its node returns with a success", () => {
    const cluster = new Migration();
    cluster.liveness(cluster.home, "down");
    cluster.after();
    cluster.liveness(cluster.home, "ready");
    cluster.report(cluster.task("j", "migrate", 1), "complete", { exitCode: 0 });
    cluster.after();
    expect([cluster.starts, cluster.task("j", "app", 1).released]).toEqual([1, 0]);
  });

  test("is not moved by a forced leave, and runs in a new version despite a lost node", () => {
    const left = new Migration();
    left.apply({ kind: "node-leave", node: idOf(left.home), force: true });
    left.report(left.task("j", "migrate", 1), "stopped", { startedAtMs: left.now });
    left.after();
    expect(left.starts).toBe(1);
    const lost = new Migration();
    lost.liveness(lost.home, "down");
    lost.put("j", { ...MIGRATE, image: "v2" }, APP);
    lost.after();
    expect(lost.starts).toBe(2);
  });

  test("is replaced below feature level 5, where a notice names it", () => {
    const cluster = new Migration(4);
    expect(noticesOf(cluster)).toEqual([expect.stringMatching(/^migrate: it is not started/)]);
    cluster.liveness(cluster.home, "down");
    cluster.after();
    expect(cluster.starts).toBe(2);
  });
});

describe("the update of a service", () => {
  const port = { container: 80, host: null, protocol: "tcp" } as const;
  const caller = serviceSpec("caller", {
    dependsOn: [{ ...NEED, service: "s", condition: "started" }],
  });
  interface Case {
    readonly changes?: Partial<ServiceSpec>;
    readonly listens?: readonly number[] | null;
    readonly others?: readonly ServiceSpec[];
    readonly isOfSwarm?: true;
  }

  test.each<readonly [string, Case, "stops" | "starts"]>([
    ["without a port", {}, "stops"],
    ["with an open socket", { listens: [9000] }, "starts"],
    ["with a published port", { changes: { ports: [port] } }, "starts"],
    ["with an exposed port", { changes: { options: { expose: ["53/udp"] } } }, "starts"],
    ["with two replicas", { changes: { replicas: 2 } }, "starts"],
    ["with an order", { changes: { update: { order: "start-first" } } }, "starts"],
    ["of the Docker API", { isOfSwarm: true }, "starts"],
    ["with hidden sockets", { listens: null }, "stops"],
    ["with hidden sockets and a caller", { listens: null, others: [caller] }, "starts"],
  ])("%s", (_, { changes, listens = [], others = [], isOfSwarm }, first) => {
    const cluster = new TestCluster();
    cluster.admit("a", "b");
    const put = (image: string): unknown =>
      cluster.apply({
        ...jobPut("j", serviceSpec("s", { ...changes, image }), ...others),
        origin: isOfSwarm ? { kind: "docker-api" } : null,
      });
    put("v1");
    cluster.settle();
    const old = cluster.task("j", "s", 1);
    if (toldOf(cluster, old)?.probe) cluster.report(old, "running", { listens });
    expect(noticesOf(cluster)).toHaveLength(Number(listens !== null && first === "stops"));
    put("v2");
    cluster.passWithChecks();
    const isStopped = cluster.state.tasks.get(old.id)?.desired === "stopped";
    const hasSuccessor = cluster.live("j").some(({ spec }) => spec.image === "v2");
    expect([isStopped, hasSuccessor]).toEqual([first === "stops", first === "starts"]);
  });
});

test.each([
  ["no port", [], "stopped"],
  ["a port", [9000], "running"],
] as const)("a drain finds a single replica with %s, and wants it %s", (_, listens, desired) => {
  const cluster = new TestCluster();
  cluster.admit("a", "b");
  cluster.put("j", serviceSpec("s", { image: "v1" }));
  cluster.settle();
  const old = cluster.task("j", "s", 1);
  cluster.report(old, "running", { listens });
  const node = present(old.node, "it is placed");
  cluster.apply({ kind: "node-availability", node, availability: "draining" });
  cluster.pass();
  cluster.passWithChecks();
  expect(cluster.state.tasks.get(old.id)?.desired).toBe(desired);
  expect(cluster.live("j").some((task) => task.node !== node)).toBe(desired === "running");
  cluster.settle();
  expect(cluster.live("j").map((task) => task.node === node)).toEqual([false]);
});

test("a service that is to restart only after failures keeps its tasks, which learn that", () => {
  const cluster = new TestCluster();
  cluster.admit("a");
  const limits = { cpuMilli: null, memoryMib: 64 };
  cluster.put("j", serviceSpec("s", { restart: ALWAYS, limits }));
  cluster.settle();
  const { id } = cluster.task("j", "s", 1);
  cluster.report(cluster.task("j", "s", 1), "running", { exitCode: 0 });
  expect(noticesOf(cluster)).toEqual([expect.stringContaining("repeats after exit code 0")]);
  cluster.put("j", serviceSpec("s", { restart: { ...ALWAYS, condition: "on-failure" }, limits }));
  cluster.settle();
  const told = toldOf(cluster, cluster.task("j", "s", 1));
  expect(told).toMatchObject({
    task: id,
    desired: "running",
    restart: { condition: "on-failure" },
  });
});
