import { describe, expect, test } from "vitest";
import { assert, present } from "../../lib/assert.ts";
import type { JobView } from "../../contract/jobs/jobs.ts";
import { taskSchema, type TaskView } from "../../contract/tasks.ts";
import { jobView } from "../../node/core/views/jobs/job.ts";
import { taskView } from "../../node/core/views/tasks/task.ts";
import { whyView } from "../../node/core/views/tasks/why.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import type { Task } from "../../state/tasks/task.ts";
import { every } from "../../test/fixtures/calendar.ts";
import { idOf, nodeFacts, serviceSpec, TestCluster } from "../../test/fixtures/cluster.ts";

const NEVER = { condition: "none", delayMs: 0, maxAttempts: null, windowMs: 5000 } as const;
const OVERLAPS = ["skip", "wait", "replace", "allow"] as const;

/** Three nodes and one task without retries, which is assigned. No report about it has come. */
class Billing extends TestCluster {
  readonly service: ServiceSpec;
  readonly first: Task;
  /** The name of the first task's node. */
  readonly home: string;

  constructor(changes: Partial<ServiceSpec> = {}, ...others: ServiceSpec[]) {
    super();
    this.admit("a", "b", "c");
    this.service = serviceSpec("work", { type: "batch", restart: NEVER, ...changes });
    this.put("j", this.service, ...others);
    this.after(0);
    if (changes.schedule !== undefined) this.after(10);
    this.first = this.task("j", "work", 1);
    this.home = present(this.first.node, "it is placed").slice("id-".length);
  }

  /** Lets time pass and the scheduler finish. No worker reports. */
  after(seconds: number): void {
    this.now += seconds * 1000;
    for (let round = 0; this.pass() > 0; round++) assert(round < 10, "the scheduler comes to rest");
  }

  reach(what: "node" | "engine", isThere: boolean): void {
    if (what === "node") return this.liveness(this.home, isThere ? "ready" : "down");
    const facts = nodeFacts(this.home, isThere ? {} : { drivers: [] });
    this.apply({ kind: "node-facts", node: idOf(this.home), facts });
  }

  /** How many tasks the first slot has had. */
  get count(): number {
    return new Set(this.events.flatMap((e) => (e.slot === "j.work.1" ? e.task : []))).size;
  }

  get shown(): TaskView {
    const task = present(this.state.tasks.get(this.first.id), "it is kept");
    // The routes for logs, stats and exec read a task with this schema.
    return taskSchema.parse(taskView(this.state, task));
  }

  get view(): JobView {
    return jobView(this.state, present(this.state.jobs.get("j"), "the job"));
  }

  get runs(): string {
    const runs = this.view.services[0]?.schedule?.runs ?? [];
    return runs.map((run) => `${run.number} ${run.isUnknown ? "unknown" : run.state}`).join(", ");
  }
}

describe.each(["node", "engine"] as const)("work without retries whose %s is lost", (what) => {
  test.each(["batch", "system-batch"] as const)("is unknown, and then failed (%s)", (type) => {
    const cluster = new Billing({ type });
    cluster.reach(what, false);
    cluster.after(100_000);
    expect(cluster.shown.state).toBe("unknown");
    expect(cluster.view.services[0]).toMatchObject({ unknown: 1, failed: 0 });
    expect(cluster.view.services[0]?.whenLost.rule).toBe("not-replaced");
    const why = whyView(cluster.state, cluster.task("j", "work", 1)).message;
    expect(why).toContain(`\`orch task restart ${cluster.first.id}\` runs it again`);
    cluster.put("j", cluster.service, serviceSpec("other"));
    cluster.after(100);
    cluster.apply({ kind: "node-remove", node: idOf(cluster.home), force: true });
    cluster.after(100);
    expect([cluster.shown.state, cluster.count]).toEqual(["failed", 1]);
  });

  test.each(["task", "job"])("runs once more if a user restarts its %s", (target) => {
    const cluster = new Billing();
    cluster.reach(what, false);
    cluster.after(100);
    if (target === "task") cluster.apply({ kind: "task-restart", task: cluster.first.id });
    else cluster.apply({ kind: "job-restart", job: "j", service: null, ifVersion: null });
    cluster.after(100);
    expect([cluster.task("j", "work", 1).state, cluster.count]).toEqual(["assigned", 2]);
  });

  test("does not keep its job from being removed", () => {
    const cluster = new Billing();
    cluster.reach(what, false);
    cluster.apply({ kind: "job-remove", job: "j", force: true });
    cluster.after(100);
    expect(cluster.state.jobs.has("j")).toBe(false);
  });

  test.each(OVERLAPS)("holds up no later run with the overlap rule %s", (overlap) => {
    const cluster = new Billing({ schedule: every(10, { overlap }) });
    cluster.reach(what, false);
    cluster.after(1);
    expect([cluster.runs, cluster.count]).toEqual(["1 unknown", 1]);
    cluster.after(9);
    const next = cluster.live("j").filter(({ run }) => run === 2);
    expect(next.map(({ state }) => state)).toEqual(["assigned"]);
  });
});

test("work that waits for a dependency has not begun, so it is replaced", () => {
  const dependsOn = [
    { service: "db", condition: "started", isRequired: true, restarts: false },
  ] as const;
  const cluster = new Billing({ dependsOn }, serviceSpec("db"));
  cluster.reach("node", false);
  cluster.after(100);
  expect(cluster.count).toBe(2);
});

test("a service that needs the result waits, and says why", () => {
  const dependsOn = [
    { service: "work", condition: "completed", isRequired: true, restarts: false },
  ] as const;
  const cluster = new Billing({}, serviceSpec("web", { dependsOn }));
  cluster.reach("node", false);
  cluster.after(1000);
  const { message } = taskView(cluster.state, cluster.task("j", "web", 1));
  expect(message).toBe("waits for work to complete, but its outcome is unknown");
});

test.each(["preempted", "failed"])("work that has started and is %s stays failed", (end) => {
  const cluster = new Billing({ priority: 10 });
  cluster.report(cluster.first, "running", { startedAtMs: cluster.now });
  // A version from before the end asks for no second start.
  cluster.put("j", cluster.service, serviceSpec("other", { replicas: 0 }));
  if (end === "preempted") {
    const reservations = nodeFacts("a").resources;
    cluster.put("urgent", serviceSpec("all", { priority: 90, replicas: 3, reservations }));
  }
  cluster.after(1);
  expect(cluster.shown.desired).toBe(end === "preempted" ? "stopped" : "running");
  cluster.report(cluster.first, end === "preempted" ? "stopped" : "failed");
  cluster.after(100);
  expect([cluster.view.status, cluster.count]).toEqual(["failed", 1]);
});

describe.each(["node", "engine"] as const)("when a lost %s returns", (what) => {
  test("its result counts", () => {
    const cluster = new Billing();
    cluster.reach(what, false);
    cluster.after(1000);
    cluster.reach(what, true);
    cluster.report(cluster.first, "complete");
    cluster.after(100);
    expect([cluster.view.status, cluster.count]).toEqual(["complete", 1]);
  });

  test.each(OVERLAPS)("its run goes on beside a later one, and completes (%s)", (overlap) => {
    const cluster = new Billing({ schedule: every(10, { overlap }) });
    cluster.reach(what, false);
    cluster.after(10);
    cluster.reach(what, true);
    cluster.report(cluster.first, "running");
    cluster.after(1);
    expect([cluster.runs, cluster.shown.desired]).toEqual(["2 running, 1 running", "running"]);
    cluster.report(cluster.first, "complete");
    cluster.after(1);
    expect([cluster.runs, cluster.live("j").length]).toEqual(["2 running, 1 complete", 1]);
  });
});

test("a user can repeat the lost run of a schedule", () => {
  const cluster = new Billing({ schedule: every(10) });
  cluster.reach("node", false);
  cluster.after(1);
  cluster.apply({ kind: "task-restart", task: cluster.first.id });
  cluster.after(1);
  expect([cluster.runs, cluster.count]).toEqual(["1 running", 2]);
});

test("the next run of an at-most-one service waits only for the lost node's lease", () => {
  const cluster = new Billing({ schedule: every(10), partition: "at-most-one" });
  cluster.reach("node", false);
  cluster.lostSinceMs = cluster.now + 10_000;
  cluster.after(10);
  expect(cluster.task("j", "work", 1).message).toMatchObject({ code: "replacement-delay" });
  cluster.after(60);
  expect(cluster.task("j", "work", 1)).toMatchObject({ state: "assigned", run: 2 });
});

test("a node that joins again without its data does not get its work again", () => {
  const cluster = new Billing();
  cluster.admit(cluster.home);
  cluster.after(100);
  expect([cluster.shown.state, cluster.count]).toEqual(["failed", 1]);
});

test.each(["before", "after"])(
  "the automatic rollback of an update that came %s the failure starts no work again",
  (when) => {
    const update = { order: "stop-first", failureAction: "rollback" } as const;
    const web = serviceSpec("web", { update });
    const cluster = new Billing({}, web);
    const fail = (task: Task) => cluster.report(task, "failed", { exitCode: 1, attempts: 1 });
    cluster.report(cluster.task("j", "web", 1), "running");
    if (when === "after") fail(cluster.first);
    cluster.put("j", cluster.service, { ...web, image: "v2" });
    cluster.after(1);
    fail(cluster.task("j", "work", 1));
    const { count } = cluster;
    for (const task of cluster.live("j")) if (task.isCheck) cluster.report(task, "complete");
    cluster.after(0);
    cluster.report(cluster.task("j", "web", 1), "stopped");
    cluster.after(1);
    fail(cluster.task("j", "web", 1));
    cluster.after(10);
    expect([cluster.state.jobs.get("j")?.version, cluster.count]).toEqual([3, count]);
  },
);

test.each([
  { kind: "job-stop", job: "j", service: "web" },
  { kind: "service-remove", job: "j", service: "web", createdVersion: 1 },
] as const)("a $kind of another service starts no failed work again", (command) => {
  const cluster = new Billing({}, serviceSpec("web"));
  cluster.put("j", cluster.service, serviceSpec("web", { replicas: 2 }));
  cluster.after(1);
  cluster.report(cluster.first, "failed", { exitCode: 1, attempts: 1, finishedAtMs: cluster.now });
  cluster.after(1);
  expect(cluster.apply(command).kind).toBe("done");
  cluster.after(10);
  expect(cluster.count).toBe(1);
});

describe("a change of the retries alone", () => {
  const RETRIED = { ...NEVER, condition: "on-failure" } as const;

  test.each([
    ["complete", RETRIED, NEVER, 1],
    ["complete", NEVER, RETRIED, 1],
    ["running", RETRIED, NEVER, 1],
    ["failed", NEVER, RETRIED, 2],
  ] as const)("repeats only failed work (%s, %#)", (state, before, after, count) => {
    const cluster = new Billing({ restart: before });
    cluster.report(cluster.first, state);
    cluster.after(100);
    cluster.put("j", { ...cluster.service, restart: after });
    cluster.after(100);
    expect(cluster.count).toBe(count);
    expect(cluster.shown).toMatchObject({ state, desired: "running" });
    expect(cluster.state.jobs.get("j")?.spec.services[0]?.restart).toEqual(after);
  });
});
