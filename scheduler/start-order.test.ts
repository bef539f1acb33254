import { describe, expect, test } from "vitest";
import { serviceSpec, TestCluster } from "../test/fixtures/cluster.ts";
import type { Dependency, ServiceSpec } from "../state/spec.ts";
import type { Task, TaskReport } from "../state/tasks/task.ts";
import { firstWait } from "./start-order.ts";

function waitsFor(service: string, changes: Partial<Dependency> = {}): Dependency {
  return { service, condition: "started", isRequired: true, restarts: false, ...changes };
}

/** A cluster with a job `j`, whose service `web` waits for `db` in this way. */
function clusterWith(
  dependency: Partial<Dependency>,
  changes: { readonly db?: Partial<ServiceSpec>; readonly web?: Partial<ServiceSpec> } = {},
): TestCluster {
  const cluster = new TestCluster();
  cluster.admit("a", "b", "c");
  put(cluster, dependency, changes);
  cluster.pass();
  return cluster;
}

function put(
  cluster: TestCluster,
  dependency: Partial<Dependency>,
  changes: { readonly db?: Partial<ServiceSpec>; readonly web?: Partial<ServiceSpec> } = {},
): void {
  const web = serviceSpec("web", { dependsOn: [waitsFor("db", dependency)], ...changes.web });
  const once = { condition: "on-failure", delayMs: 0, maxAttempts: 1, windowMs: 0 } as const;
  cluster.put("j", web, serviceSpec("db", { restart: once, ...changes.db }));
}

function webTask(cluster: TestCluster, slot = 1): Task {
  return cluster.task("j", "web", slot);
}

function dbTask(cluster: TestCluster): Task {
  return cluster.task("j", "db", 1);
}

function dbReport(
  cluster: TestCluster,
  state: Task["state"],
  changes: Partial<TaskReport> = {},
): void {
  cluster.report(dbTask(cluster), state, changes);
}

/** Whether the first task of `web` may start after the next passes of the scheduler. */
function mayStart(cluster: TestCluster): boolean {
  cluster.pass();
  cluster.pass();
  return webTask(cluster).released !== null;
}

describe("a task is placed at once, and released when", () => {
  test("started: the other service runs", () => {
    const cluster = clusterWith({});
    expect(webTask(cluster)).toMatchObject({ state: "assigned", released: null });
    expect(mayStart(cluster)).toBe(false);
    dbReport(cluster, "running", { healthy: false });
    expect(mayStart(cluster)).toBe(true);
  });

  test("healthy: its check has passed", () => {
    const cluster = clusterWith({ condition: "healthy" });
    for (const healthy of [null, false]) {
      dbReport(cluster, "running", { healthy });
      expect(mayStart(cluster)).toBe(false);
    }
    dbReport(cluster, "running", { healthy: true });
    expect(mayStart(cluster)).toBe(true);
  });

  test("completed: it has ended with success", () => {
    const cluster = clusterWith({ condition: "completed" });
    dbReport(cluster, "running", { healthy: true });
    expect(mayStart(cluster)).toBe(false);
    dbReport(cluster, "complete", { exitCode: 0 });
    expect(mayStart(cluster)).toBe(true);
  });

  test("all replicas are ready, except those for which there is no room", () => {
    const port = { container: 1, host: 1_000, protocol: "tcp" } as const;
    const cluster = clusterWith({}, { db: { replicas: 4, ports: [port] } });
    expect(cluster.task("j", "db", 4).state).toBe("pending");
    dbReport(cluster, "running");
    cluster.report(cluster.task("j", "db", 2), "running");
    expect(mayStart(cluster)).toBe(false);
    cluster.report(cluster.task("j", "db", 3), "running");
    expect(mayStart(cluster)).toBe(true);
  });
});

test("a released task stays released when the other service goes down", () => {
  const cluster = clusterWith({});
  dbReport(cluster, "running");
  expect(mayStart(cluster)).toBe(true);
  cluster.report(webTask(cluster), "running");
  dbReport(cluster, "failed", { exitCode: 1 });
  expect(cluster.pass()).toBe(0);
  expect(webTask(cluster)).toMatchObject({ state: "running", desired: "running" });
});

describe("a service that will never be ready", () => {
  test.each([
    ["completed", "failed", {}, "it has failed: exit 1"],
    ["healthy", "complete", {}, "it has ended"],
    ["healthy", "running", { healthy: null }, "it has no health check"],
  ] as const)("%s, but it is %s", (condition, state, report, trouble) => {
    const cluster = clusterWith({ condition });
    dbReport(cluster, state, { message: "exit 1", ...report });
    const job = cluster.state.jobs.get("j");
    const service = job?.spec.services[0];
    if (job === undefined || service === undefined) throw new Error("no job");
    expect(firstWait(cluster.state, job, service)).toMatchObject({ service: "db", trouble });
    expect(mayStart(cluster)).toBe(false);
    expect(mayStart(clusterWith({ condition, isRequired: false }))).toBe(false);
  });

  test.each(["healthy", "completed"] as const)(
    "is not waited for until it is %s if it is not required and restarts after a failure",
    (condition) => {
      for (const isRequired of [true, false]) {
        const cluster = clusterWith({ condition, isRequired });
        dbReport(cluster, "running", { healthy: false, pause: "restart", exitCode: 1 });
        expect(mayStart(cluster)).toBe(!isRequired);
      }
    },
  );

  test("is not waited for if it is not required", () => {
    const cluster = clusterWith({ condition: "completed", isRequired: false });
    expect(mayStart(cluster)).toBe(false);
    dbReport(cluster, "failed");
    expect(mayStart(cluster)).toBe(true);
  });
});

/** A cluster in which both services have run. */
function withHistory(condition: "healthy" | "completed"): TestCluster {
  const cluster = clusterWith({ condition });
  const isDone = condition === "completed";
  dbReport(cluster, isDone ? "complete" : "running", { healthy: isDone ? null : true });
  expect(mayStart(cluster)).toBe(true);
  cluster.report(webTask(cluster), "running", { startedAtMs: cluster.now });
  return cluster;
}

describe("a task whose service has run before", () => {
  test("waits a minute at most until another service is healthy", () => {
    const cluster = withHistory("healthy");
    dbReport(cluster, "running", { healthy: false });
    cluster.report(webTask(cluster), "orphaned");
    expect(mayStart(cluster)).toBe(false);
    cluster.now += 59_999;
    expect(mayStart(cluster)).toBe(false);
    cluster.now += 1;
    expect(mayStart(cluster)).toBe(true);
  });

  test("always waits until another service has completed", () => {
    const cluster = withHistory("completed");
    put(cluster, { condition: "completed" }, { db: { environment: { V: "2" } } });
    cluster.report(webTask(cluster), "orphaned");
    cluster.now += 3_600_000;
    expect(mayStart(cluster)).toBe(false);
    dbReport(cluster, "complete");
    expect(mayStart(cluster)).toBe(true);
  });

  test("is updated after a minute although another service is not healthy", () => {
    const cluster = withHistory("healthy");
    dbReport(cluster, "running", { healthy: false });
    put(
      cluster,
      { condition: "healthy" },
      { web: { environment: { V: "2" }, update: { order: "stop-first", monitorMs: 0 } } },
    );
    cluster.now += 59_999;
    cluster.passWithChecks();
    expect(webTask(cluster).desired).toBe("running");
    cluster.now += 1;
    cluster.passWithChecks();
    expect(webTask(cluster).desired).toBe("stopped");
    // The service is down now, so its new task must not wait for another minute.
    cluster.report(webTask(cluster), "stopped");
    expect(mayStart(cluster)).toBe(true);
    expect(webTask(cluster).version).toBe(2);
  });
});

test("after a restart of its machine, a task is released again when the other service is back", () => {
  const cluster = clusterWith({});
  dbReport(cluster, "running");
  expect(mayStart(cluster)).toBe(true);
  dbReport(cluster, "running", { healthy: false, pause: "unseen" });
  cluster.report(webTask(cluster), "running", { healthy: false, pause: "order", attempts: 3 });
  cluster.pass();
  expect(webTask(cluster).released).toBe(0);
  dbReport(cluster, "running", { attempts: 2 });
  cluster.pass();
  expect(webTask(cluster).released).toBe(3);
  expect(cluster.pass()).toBe(0);
});

describe("an update", () => {
  const old = { environment: { V: "1" } };
  const next = { environment: { V: "2" } };

  /** A job that runs, and in which `db` has completed. Both services then change. */
  function updated(): TestCluster {
    const cluster = clusterWith({ condition: "completed" }, { db: old, web: old });
    dbReport(cluster, "complete");
    cluster.pass();
    cluster.report(webTask(cluster), "running", { startedAtMs: cluster.now });
    put(cluster, { condition: "completed" }, { db: next, web: next });
    cluster.now += 60_000;
    cluster.pass();
    cluster.pass();
    return cluster;
  }

  test("keeps the old tasks until the services that the new ones wait for are ready", () => {
    const cluster = updated();
    expect(dbTask(cluster)).toMatchObject({ version: 2, state: "assigned" });
    expect(webTask(cluster)).toMatchObject({ version: 1, desired: "running" });
    dbReport(cluster, "complete");
    cluster.settle();
    expect(webTask(cluster)).toMatchObject({ version: 2, state: "running" });
  });

  test("stops there if such a service fails, so the old version keeps working", () => {
    const cluster = updated();
    const { id } = webTask(cluster);
    dbReport(cluster, "failed");
    cluster.settle();
    expect(webTask(cluster)).toMatchObject({ id, spec: old, state: "running", desired: "running" });
  });

  test("of a service restarts those that depend on it with restart: true", () => {
    for (const restarts of [true, false]) {
      const cluster = clusterWith({ restarts }, { db: old });
      cluster.settle();
      put(cluster, { restarts }, { db: next });
      cluster.now += 60_000;
      cluster.settle();
      expect(dbTask(cluster).version).toBe(2);
      expect(webTask(cluster).version).toBe(restarts ? 2 : 1);
    }
  });
});

describe("a stopped job", () => {
  test("stops its services in the reverse order", () => {
    const cluster = clusterWith({});
    cluster.settle();
    cluster.apply({ kind: "job-stop", job: "j", service: null });
    cluster.pass();
    expect([webTask(cluster).desired, dbTask(cluster).desired]).toEqual(["stopped", "running"]);
    cluster.report(webTask(cluster), "stopped");
    cluster.pass();
    expect(dbTask(cluster).desired).toBe("stopped");
  });

  test("a service also outlasts those that depend on it through a completed step", () => {
    const cluster = new TestCluster();
    cluster.admit("a");
    const restart = { condition: "none", delayMs: 0, maxAttempts: 0, windowMs: 0 } as const;
    cluster.put(
      "j",
      serviceSpec("db"),
      serviceSpec("migrate", { dependsOn: [waitsFor("db")], restart }),
      serviceSpec("web", { dependsOn: [waitsFor("migrate", { condition: "completed" })] }),
    );
    cluster.settle();
    cluster.report(cluster.task("j", "migrate", 1), "complete", { exitCode: 0 });
    cluster.settle();
    cluster.apply({ kind: "job-stop", job: "j", service: null });
    cluster.pass();
    expect([webTask(cluster).state, dbTask(cluster).desired]).toEqual(["running", "running"]);
    cluster.report(webTask(cluster), "stopped");
    cluster.pass();
    expect(dbTask(cluster).desired).toBe("stopped");
  });

  test("a service stops at once if those that depend on it keep running", () => {
    const cluster = clusterWith({});
    cluster.settle();
    cluster.apply({ kind: "job-stop", job: "j", service: "db" });
    expect([webTask(cluster).desired, dbTask(cluster).desired]).toEqual(["running", "stopped"]);
  });

  test("starts again as it was, without the services that have completed", () => {
    const cluster = clusterWith({ condition: "completed" });
    dbReport(cluster, "complete");
    cluster.settle();
    cluster.apply({ kind: "job-stop", job: "j", service: null });
    cluster.settle();
    cluster.now += 30 * 24 * 3_600_000;
    cluster.settle();
    const before = dbTask(cluster).id;
    expect(cluster.apply({ kind: "job-start", job: "j", service: null })).toMatchObject({
      kind: "done",
      changed: true,
    });
    cluster.settle();
    expect(dbTask(cluster)).toMatchObject({ id: before, state: "complete" });
    expect(webTask(cluster).state).toBe("running");
  });
});

test("a service gets its room before those that wait for it, which could keep it from running", () => {
  const cluster = new TestCluster();
  cluster.admitWith("a", { resources: { cpuMilli: 4_000, memoryMib: 1_000, diskMib: 1_000 } });
  cluster.put(
    "j",
    serviceSpec("web", { ...needs(600), dependsOn: [waitsFor("api")] }),
    serviceSpec("api", { ...needs(100), dependsOn: [waitsFor("db", { condition: "completed" })] }),
    serviceSpec("db", needs(600)),
  );
  cluster.settle();
  expect(dbTask(cluster).state).toBe("running");
  dbReport(cluster, "complete", { exitCode: 0 });
  cluster.settle();
  expect(cluster.task("j", "api", 1).state).toBe("running");
  expect(webTask(cluster).state).toBe("running");
});

function needs(memoryMib: number): Partial<ServiceSpec> {
  return {
    reservations: { cpuMilli: 0, memoryMib, diskMib: 0 },
    restart: { condition: "on-failure", delayMs: 0, maxAttempts: 1, windowMs: 0 },
  };
}

test("a plan does not release a task that it also stops", () => {
  const cluster = clusterWith({});
  cluster.report(cluster.task("j", "db", 1), "running");
  put(cluster, {}, { web: { replicas: 0 } });
  expect(cluster.plan(10).actions.map(({ kind }) => kind)).toEqual(["stop"]);
});
