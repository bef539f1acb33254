import { describe, expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { ConditionCache } from "../../node/core/views/condition-cache.ts";
import type { Command } from "../../state/command.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { jobPut, serviceSpec } from "../../test/fixtures/cluster.ts";
import { ROUTE } from "../../test/fixtures/ingress.ts";
import { VisitedCluster } from "../../test/fixtures/visited-cluster.ts";

const ONCE = { condition: "none", delayMs: 0, maxAttempts: null, windowMs: 5_000 } as const;
const AFTER_STEP = {
  dependsOn: [{ service: "migrate", condition: "completed", isRequired: true, restarts: false }],
} as const;
const ORDERS: readonly Partial<ServiceSpec>[] = [
  { replicas: 1 },
  { replicas: 3 },
  { replicas: 1, update: { order: "stop-first" } },
];
const ACTIVE = { test: ["CMD", "true"], intervalMs: 1_000, timeoutMs: 1_000 };
const PUBLISHED = { host: 8080, container: 80, protocol: "tcp" } as const;
const NOT_SERVED = { code: "not-served", routeCode: "route-errors" };

async function site(base: Partial<ServiceSpec> = {}): Promise<VisitedCluster> {
  const cluster = new VisitedCluster(base);
  expect(await cluster.outcome()).toBe("succeeded");
  await cluster.serve(12);
  return cluster;
}

function step(image: string): ServiceSpec {
  return serviceSpec("migrate", { image, restart: ONCE });
}

function renamed(image: string): ServiceSpec {
  return serviceSpec("site", { image, routes: [ROUTE] });
}

function hasMigrated({ state }: VisitedCluster): boolean {
  return state
    .tasksOfJob("j")
    .some((task) => task.service === "migrate" && task.state === "complete");
}

function servicesOf({ state }: VisitedCluster): readonly ServiceSpec[] {
  return present(state.jobs.get("j"), "the job exists").spec.services;
}

const COMMANDS: Record<string, (cluster: VisitedCluster) => void> = {
  "an unchanged file": (cluster) => void cluster.put("j", ...servicesOf(cluster)),
  "an update": (cluster) => cluster.update("v3"),
  "another service": (cluster) => cluster.update("v2", {}, serviceSpec("worker")),
  "a renamed service": (cluster) =>
    void cluster.put(
      "j",
      serviceSpec("site", { routes: [ROUTE], update: { order: "stop-first" } }),
    ),
  "a rollback": (cluster) =>
    void cluster.apply({ kind: "job-rollback", job: "j", to: 1, ifVersion: null }),
};

describe.for(Object.entries(COMMANDS))("the last check of %s", ([, command]) => {
  test.for([200, 404, 500, 503, 0])("follows a steady %i, whatever came before", async (status) => {
    const cluster = await site();
    cluster.update("v2");
    expect(await cluster.outcome()).toBe("succeeded");
    cluster.statusOf = () => status;
    await cluster.serve(30);
    command(cluster);
    const works = status === 200 || status === 404;
    expect({ end: await cluster.outcome() }).toMatchObject({
      end: works ? "succeeded" : NOT_SERVED,
    });
  });

  test("passes errors that end after 15 s", async () => {
    const cluster = await site();
    cluster.update("v2");
    await cluster.outcome();
    const untilMs = cluster.now + 15_000;
    cluster.statusOf = () => (cluster.now < untilMs ? 500 : 200);
    command(cluster);
    expect(await cluster.outcome()).toBe("succeeded");
  });
});

test("one replica that answers is enough", async () => {
  const cluster = await site();
  cluster.statusOf = ({ slot }) => (slot === 3 ? 200 : 500);
  cluster.paths = () => [];
  cluster.update("v1");
  expect(await cluster.outcome()).toBe("succeeded");
});

test.for([
  [500, 200, NOT_SERVED],
  [200, 500, "succeeded"],
] as const)("only the active replica counts: %i beside %i", async ([active, passive, end]) => {
  const cluster = new VisitedCluster({ active: ACTIVE });
  cluster.report(present(cluster.live("j").at(-1), "it runs"), "running", { isActive: true });
  cluster.statusOf = ({ isActive }) => (isActive ? active : passive);
  expect({ end: await cluster.outcome() }).toMatchObject({ end });
});

test("a node that does not tell what its tasks answer holds up no command", async () => {
  const cluster = await site();
  cluster.isTold = () => false;
  cluster.update("v1");
  expect(await cluster.outcome()).toBe("succeeded");
});

test.for([503, 0])("an old task may give %i for as long as a new one", async (status) => {
  const cluster = await site();
  cluster.now += 3_600_000;
  let untilMs = cluster.now + 45_000;
  cluster.paths = () => [];
  cluster.statusOf = () => (cluster.now < untilMs ? status : 200);
  cluster.update("v1");
  expect(await cluster.outcome()).toBe("succeeded");
  untilMs = cluster.now + 70_000;
  cluster.update("v1");
  expect(await cluster.outcome()).toMatchObject(NOT_SERVED);
});

test.for([
  [90, 500, 200, "succeeded"],
  [5, 200, 500, NOT_SERVED],
] as const)(
  "the answer after batch work of %i s counts: %i, then %i",
  async ([seconds, before, after, end]) => {
    const cluster = await site();
    cluster.paths = () => [];
    cluster.statusOf = () => before;
    cluster.update("v1", {}, serviceSpec("install", { type: "batch", restart: ONCE }));
    await cluster.serve(seconds);
    const work = cluster.live("j").find(({ service }) => service === "install");
    cluster.report(present(work, "it runs"), "complete");
    cluster.statusOf = () => after;
    expect({ end: await cluster.outcome() }).toMatchObject({ end });
  },
);

test("an optional step that keeps failing does not turn the check off", async () => {
  const cluster = await site();
  const dependsOn = [{ ...AFTER_STEP.dependsOn[0], isRequired: false }];
  cluster.update("v2", { dependsOn }, serviceSpec("migrate", { image: "dies" }));
  await cluster.serve(5);
  const task = cluster.live("j").find(({ service }) => service === "migrate");
  const looping = {
    healthy: false,
    pause: "restart",
    attempts: 9,
    message: "exit code 1",
  } as const;
  cluster.report(present(task, "it runs"), "running", looping);
  cluster.now += 600_000;
  expect(await cluster.outcome()).toBe("succeeded");
  cluster.statusOf = () => 500;
  cluster.apply({ kind: "job-scale", job: "j", replicas: { web: 2 }, ifVersion: null });
  expect(await cluster.outcome()).toMatchObject(NOT_SERVED);
});

test("a step that breaks a service that has not changed fails the deployment", async () => {
  const cluster = await site();
  cluster.statusOf = () => (hasMigrated(cluster) ? 500 : 200);
  cluster.update("v1", {}, step("ends"), serviceSpec("worker", AFTER_STEP));
  expect(await cluster.outcome()).toMatchObject(NOT_SERVED);
});

test("routes that are meant to be off, or are not deployed, do not count", async () => {
  const worker = serviceSpec("worker");
  const commands: ((web: ServiceSpec, cluster: VisitedCluster) => Command)[] = [
    (web) => jobPut("j", { ...web, routes: [{ ...ROUTE, isChecked: false }] }),
    (web) => jobPut("j", { ...web, replicas: 0 }, worker),
    (web) => ({ ...jobPut("j", web, worker), only: ["worker"] }),
    () => ({ kind: "service-put", job: "j", service: worker, ifIndex: 0 }),
  ];
  for (const command of commands) {
    const cluster = await site();
    cluster.statusOf = () => 500;
    const web = present(servicesOf(cluster)[0], "it has a service");
    expect(cluster.apply(command(web, cluster))).toMatchObject({ kind: "done" });
    expect(await cluster.outcome()).toBe("succeeded");
  }
});

test("a whole run that meets an open one with `--only` checks all routes", async () => {
  const cluster = await site();
  const [web, worker] = [present(servicesOf(cluster)[0], "it exists"), serviceSpec("worker")];
  cluster.statusOf = () => 500;
  cluster.apply({ ...jobPut("j", web, worker), only: ["worker"] });
  cluster.put("j", ...servicesOf(cluster));
  expect(await cluster.outcome()).toMatchObject(NOT_SERVED);
});

describe.for(ORDERS)("with %j", (base) => {
  test.for([1, 3, 8])("a hiccup of %i s lets no bad release stay", async (seconds) => {
    const cluster = await site(base);
    const untilMs = cluster.now + seconds * 1_000;
    cluster.statusOf = ({ spec }) => (spec.image === "v2" || cluster.now < untilMs ? 500 : 200);
    cluster.update("v2");
    expect(await cluster.outcome()).toMatchObject({ code: "update-rolled-back" });
  });

  test("a step that breaks both versions pauses the update", async () => {
    const cluster = await site(base);
    const startMs = cluster.now;
    cluster.statusOf = () => (hasMigrated(cluster) ? 500 : 200);
    cluster.update("v2", AFTER_STEP, step("ends"));
    expect(await cluster.outcome()).toMatchObject({ code: "update-paused" });
    expect(cluster.now - startMs).toBeLessThan(40_000);
    const cache = new ConditionCache(cluster.state, false);
    cache.outdated(cluster.now);
    expect(cache.ofJob("j", cluster.now)[0]?.cause).toContain(
      "the old version has failed too since the step migrate",
    );
  });

  test("a bad release goes back if the old version has outlived its step", async () => {
    const cluster = await site(base);
    cluster.statusOf = ({ spec }) => (spec.image === "v2" ? 500 : 200);
    cluster.update("v2", AFTER_STEP, step("ends"));
    expect(await cluster.outcome()).toMatchObject({ code: "update-rolled-back" });
  });

  test("a step may break the old version", async () => {
    const cluster = await site(base);
    cluster.statusOf = ({ spec }) => (spec.image === "v1" && hasMigrated(cluster) ? 500 : 200);
    cluster.update("v2", AFTER_STEP, step("ends"));
    expect(await cluster.outcome()).toBe("succeeded");
  });
});

test("an outage that begins after the step is waited out", async () => {
  const cluster = await site();
  cluster.update("v2", AFTER_STEP, step("ends"));
  while (!hasMigrated(cluster)) await cluster.serve(1);
  await cluster.serve(2);
  const untilMs = cluster.now + 120_000;
  cluster.statusOf = () => (cluster.now < untilMs ? 500 : 200);
  expect(await cluster.outcome()).toBe("succeeded");
  expect(cluster.images).toBe("v2 v2 v2");
});

describe("a renamed service", () => {
  test("takes over its route without a gap, also one that came after its tasks", async () => {
    const cluster = new VisitedCluster({ routes: undefined });
    cluster.update("v1", { routes: [ROUTE] });
    await cluster.outcome();
    cluster.statusOf = (task) =>
      task.service === "site" && cluster.now - (task.startedAtMs ?? Infinity) < 8_000 ? 503 : 200;
    cluster.put("j", renamed("v2"));
    expect(await cluster.outcome()).toBe("succeeded");
    expect([cluster.failedVisits, cluster.images]).toEqual([0, ""]);
  });

  test("gets no visitor if it answers 500", async () => {
    const cluster = await site();
    cluster.put("j", renamed("500"));
    expect(await cluster.outcome()).toMatchObject(NOT_SERVED);
    await cluster.serve(700);
    expect([cluster.failedVisits, cluster.images]).toEqual([0, "v1 v1 v1"]);
  });

  test.for(["mended", "renamed again", "rolled back"])(
    "fails no visit when it is %s",
    async (how) => {
      const cluster = await site();
      cluster.put("j", renamed("500"));
      await cluster.outcome();
      if (how === "rolled back")
        cluster.apply({ kind: "job-rollback", job: "j", to: null, ifVersion: null });
      else cluster.put("j", { ...renamed("v2"), name: how === "mended" ? "site" : "front" });
      expect([await cluster.outcome(), cluster.failedVisits]).toEqual(["succeeded", 0]);
    },
  );

  test.for([[], [PUBLISHED]])(
    "does not show the old program without its allow list",
    async (ports) => {
      const cluster = await site({ ports, routes: [{ ...ROUTE, allow: ["10.0.0.0/8"] }] });
      cluster.put("j", { ...renamed("v2"), ports });
      cluster.run(1);
      expect(cluster.images).toBe("");
    },
  );

  test.for([
    [{}, "v1 v1 v1"],
    [{ allow: ["10.0.0.0/8"] }, ""],
  ] as const)(
    "after a paused update, the guards of the old tasks count: %j",
    async ([guards, images]) => {
      const cluster = await site({ routes: [{ ...ROUTE, ...guards }] });
      cluster.update("500", { routes: [ROUTE], update: { failureAction: "pause" } });
      expect(await cluster.outcome()).toMatchObject({ code: "update-paused" });
      cluster.put("j", renamed("v2"));
      cluster.run(1);
      expect(cluster.images).toBe(images);
    },
  );

  test.for([
    [{ path: "/" }, ""],
    [{ domain: "admin.test", port: 9000 }, ""],
    [{ domain: "www.shop.test" }, "v1 v1 v1"],
  ] as const)("shows no more of the old program for a further route %j", async ([more, images]) => {
    const open = { ...ROUTE, path: "/public" };
    const cluster = await site({ routes: [open] });
    cluster.put("j", { ...renamed("v2"), routes: [open, { ...open, ...more }] });
    cluster.run(1);
    expect(cluster.images).toBe(images);
  });
});
