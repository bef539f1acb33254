import { expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { withoutCanaries } from "../../state/jobs/rollout.ts";
import type { RolloutConfig } from "../../state/spec.ts";
import { isSuccessor } from "../../state/tasks/task.ts";
import { rolloutField } from "../../node/core/views/jobs/rollout.ts";
import { CanaryCluster } from "../../test/fixtures/canary-cluster.ts";
import { idOf, serviceSpec } from "../../test/fixtures/cluster.ts";

const PROMOTE = { kind: "job-promote", job: "j", service: null } as const;
const VOLUME = {
  volumes: [
    { kind: "named", name: "v", driver: null, shared: false, target: "/v", readOnly: false },
  ],
} as const;

function webOf({ state }: CanaryCluster) {
  const job = present(state.jobs.get("j"), "there is a job");
  return [job, present(job.spec.services[0], "it has a service")] as const;
}

function viewOf(cluster: CanaryCluster) {
  return present(rolloutField(cluster.state, ...webOf(cluster)).rollout, "it has a rollout");
}

function canaryOf(cluster: CanaryCluster) {
  return present(cluster.live("j").find(isSuccessor), "a canary runs");
}

function nodeNamed(fits: (id: string) => boolean): string {
  return present(
    ["a", "b", "c"].find((name) => fits(idOf(name))),
    "a node fits",
  );
}

function serving(image = "v2", base = {}) {
  const cluster = new CanaryCluster(base);
  cluster.update(image);
  cluster.serve(7);
  return cluster;
}

test("a good canary serves beside all old tasks for its time, and then the update goes on", () => {
  const cluster = serving();
  cluster.serve(55);
  expect(cluster.images).toBe("v1 v2 v1 v1");
  expect(viewOf(cluster).message).toMatch(/gets 10% of the requests for 1m; it has failed 0 of 2/);
  cluster.serve(40);
  expect(cluster).toMatchObject({ images: "v2 v2 v2", fewest: 3, rollout: { state: "done" } });
  expect(viewOf(cluster).canary).toMatchObject({ state: "passed", canary: { errors: 0 } });
});

test.each([1, 3, 30])("a bad canary of %i replicas goes back with its figures", (replicas) => {
  const cluster = new CanaryCluster({ replicas });
  const { ids } = cluster;
  cluster.update("bad");
  cluster.serve(45);
  expect(cluster).toMatchObject({ ids, most: replicas + Math.ceil(replicas / 10) });
  expect(cluster.rollout).toMatchObject({ kind: "rollback", state: "done" });
  expect(viewOf(cluster).failure).toMatch(
    /^version 2 failed, because the canary of web failed \d of \d+ requests \(\d+ %\), and the old version 0 of \d+$/,
  );
  expect(cluster.traffic.failed).toBeLessThan(10);
});

test.each<RolloutConfig>([
  { failureAction: "pause" },
  { failureAction: "continue" },
  { maxFailureRatio: 1 },
])("with %j, a bad canary stops, and no other slot gets its version", (update) => {
  const cluster = serving("bad", { update });
  cluster.serve(100);
  expect(cluster.images).toBe("v1 v1 v1");
  expect(cluster.rollout?.failure?.cause).toBe("canary");
});

test("too few requests are no pass, and the canary waits for more", () => {
  const cluster = serving();
  cluster.perSecond = 1;
  cluster.serve(70);
  expect(viewOf(cluster)).toMatchObject({ updated: 0, canary: { state: "undecided" } });
  cluster.perSecond = 50;
  cluster.serve(60);
  expect(cluster.images).toBe("v2 v2 v2");
  expect(viewOf(cluster).canary?.state).toBe("passed");
});

test.each([0, 7])("a promotion after %i s ends the wait, and is no pass", (seconds) => {
  const cluster = new CanaryCluster();
  expect(cluster.apply(PROMOTE)).toMatchObject({ fault: { code: "conflict" } });
  cluster.update("v2");
  cluster.serve(seconds);
  expect(cluster.apply(PROMOTE)).toMatchObject({ changed: true });
  cluster.serve(30);
  expect(cluster.images).toBe("v2 v2 v2");
  expect(viewOf(cluster).canary?.state).toBe("promoted");
});

test("a file without the key ends the wait too", () => {
  const cluster = serving();
  const { canary: _canary, ...spec } = webOf(cluster)[1];
  cluster.put("j", spec);
  cluster.serve(30);
  expect(cluster.images).toBe("v2 v2 v2");
});

test("a restart and a rollback have no canary, and a restart does not get around one", () => {
  const restart = { kind: "job-restart", job: "j", service: null, ifVersion: null } as const;
  const cluster = new CanaryCluster();
  cluster.apply(restart);
  cluster.serve(25);
  expect(cluster.rollout).toMatchObject({ state: "done" });
  cluster.update("v2");
  cluster.serve(10);
  cluster.apply(restart);
  cluster.serve(40);
  expect(cluster.images).toBe("v1 v2 v1 v1");
  cluster.serve(60);
  cluster.apply({ kind: "job-rollback", job: "j", to: 1, ifVersion: null });
  cluster.serve(25);
  expect(cluster.images).toBe("v1 v1 v1");
});

test("new slots, and tasks of a lost node, get the old version", () => {
  const cluster = serving();
  const { node } = canaryOf(cluster);
  cluster.update("v2", { replicas: 4 });
  cluster.liveness(
    nodeNamed((id) => id !== node),
    "down",
  );
  cluster.serve(40);
  expect(cluster.images.split(" ").toSorted()).toEqual(["v1", "v1", "v1", "v1", "v2"]);
  cluster.serve(90);
  expect(cluster.images).toBe("v2 v2 v2 v2");
});

test.each(["a", "b", "c"])("a drain of %s does not wait for the canary", (name) => {
  const cluster = serving();
  cluster.perSecond = 0;
  cluster.apply({ kind: "node-availability", node: idOf(name), availability: "draining" });
  cluster.serve(45);
  expect(cluster.live("j").map(({ node }) => node)).not.toContain(idOf(name));
  expect(cluster.images.split(" ").toSorted()).toEqual(["v1", "v1", "v1", "v2"]);
  expect(cluster.rollout?.canary?.servesAtMs).toBeDefined();
});

test("a canary that is lost with its node begins again, and is counted from 0", () => {
  const cluster = serving();
  const [{ node }, servesAtMs = Infinity] = [
    canaryOf(cluster),
    cluster.rollout?.canary?.servesAtMs,
  ];
  cluster.liveness(
    nodeNamed((id) => id === node),
    "down",
  );
  cluster.serve(40);
  expect(cluster.rollout?.canary?.servesAtMs).toBeGreaterThan(servesAtMs);
  cluster.serve(90);
  expect(cluster.images).toBe("v2 v2 v2");
});

test.each(["dies", "late", "missing"])("a canary of the image %s is blamed", (image) => {
  const cluster = serving(image);
  cluster.serve(30);
  expect(cluster).toMatchObject({ images: "v1 v1 v1", rollout: { kind: "rollback" } });
});

test("errors of both versions are not blamed on the canary, and do not let it pass", () => {
  const cluster = serving();
  cluster.errors = 1_000;
  cluster.serve(120);
  expect(viewOf(cluster)).toMatchObject({ failure: null, canary: { state: "serving" } });
  cluster.errors = 0;
  cluster.serve(45);
  expect(viewOf(cluster).canary?.old.errors).toBeLessThan(500);
  cluster.serve(60);
  expect(cluster.images).toBe("v2 v2 v2");
});

test.each(["web", "db"])("a canary that crashes just before %s does is not blamed", (service) => {
  const [cluster, db] = [new CanaryCluster(), serviceSpec("db", { image: "v1", ...VOLUME })];
  cluster.update("v1", {}, db);
  cluster.serve(10);
  cluster.update("v2", {}, db);
  cluster.serve(10);
  const crash = { healthy: false, pause: "restart", message: "exit code 1" } as const;
  cluster.report(canaryOf(cluster), "running", crash);
  cluster.serve(3);
  const other = present(
    cluster.live("j").find((task) => task.service === service && !task.trial),
    "it runs",
  );
  cluster.report(other, "running", crash);
  cluster.serve(20);
  cluster.report(other, "running", { attempts: 2, startedAtMs: cluster.now });
  cluster.serve(150);
  expect(cluster).toMatchObject({ images: "v2 v2 v2", rollout: { kind: "update", failure: null } });
});

test("a canary never stops an old task to get its place", () => {
  const cluster = new CanaryCluster({ replicas: 1, ...VOLUME });
  const { ids } = cluster;
  cluster.update("v2");
  cluster.serve(30);
  expect(cluster).toMatchObject({ ids, rollout: { failure: { cause: "not-beside" } } });
});

test("an old task that is always in trouble does not excuse a crashing canary for ever", () => {
  const cluster = new CanaryCluster();
  const sick = present(cluster.live("j").at(-1), "a task runs");
  cluster.report(sick, "running", { healthy: false });
  cluster.update("late");
  cluster.serve(200);
  expect(cluster.rollout).toMatchObject({ kind: "rollback", failure: { cause: "ended" } });
});

test("a fix for a service that has broken during a canary needs none", () => {
  const cluster = serving();
  for (const task of cluster.live("j")) cluster.report(task, "running", { healthy: false });
  cluster.update("v3");
  cluster.serve(40);
  expect(cluster.images).toBe("v3 v3 v3");
});

const SCALE = { kind: "job-scale", job: "j", ifVersion: null } as const;
const DETOURS: Record<string, (cluster: CanaryCluster) => unknown> = {
  "another release": (cluster) => cluster.update("v3"),
  "another share": (cluster) => cluster.update("v2", { canary: { percent: 20, forMs: 60_000 } }),
  "a restart": (cluster) => cluster.apply({ ...SCALE, kind: "job-restart", service: null }),
  "0 replicas": (cluster) => {
    cluster.apply({ ...SCALE, replicas: { web: 0 } });
    cluster.serve(10);
    cluster.apply({ ...SCALE, replicas: { web: 3 } });
  },
  "a stop and the same file": (cluster) => {
    cluster.apply({ kind: "job-stop", job: "j", service: null });
    cluster.serve(1_000);
    cluster.update("v2");
  },
};

test.each(Object.keys(DETOURS))("after %s the canary serves, and a rollback ends it", (name) => {
  const cluster = serving();
  DETOURS[name]?.(cluster);
  cluster.serve(25);
  expect(viewOf(cluster)).toMatchObject({ updated: 0, canary: { state: "serving" } });
  cluster.apply({ kind: "job-rollback", job: "j", to: null, ifVersion: null });
  cluster.serve(25);
  expect(cluster.images).toBe("v1 v1 v1");
});

test("a service that stops first does not wait for a canary that serves", () => {
  const [cluster, worker] = [new CanaryCluster(), { image: "v1", ...VOLUME }];
  cluster.update("v1", {}, serviceSpec("worker", worker));
  cluster.serve(5);
  cluster.update("v2", {}, serviceSpec("worker", worker));
  cluster.serve(10);
  cluster.update("v2", {}, serviceSpec("worker", { ...worker, image: "v2" }));
  cluster.serve(20);
  const running = cluster.live("j").filter(({ service }) => service === "worker");
  expect([cluster.images, running]).toMatchObject(["v1 v2 v1 v1", [{ spec: { image: "v2" } }]]);
});

test("a backup restores the new version only after its canary", () => {
  const cluster = serving();
  const restored = () => withoutCanaries(webOf(cluster)[0]).spec.services[0]?.image;
  expect(restored()).toBe("v1");
  cluster.apply(PROMOTE);
  expect(restored()).toBe("v2");
});

test("a canary that is not ready at the end of its time is waited for, and not undecided", () => {
  const cluster = serving();
  cluster.serve(50);
  const { tallies } = cluster.traffic;
  cluster.report(canaryOf(cluster), "running", { healthy: false });
  cluster.traffic.tallies = new Map();
  cluster.run(20);
  cluster.report(canaryOf(cluster), "running", { healthy: true });
  cluster.run(10);
  expect(viewOf(cluster).canary?.state).toBe("serving");
  cluster.traffic.tallies = tallies;
  cluster.run(1);
  expect(viewOf(cluster).canary?.state).toBe("passed");
});

const SHOP = { domain: "shop.test", path: "/", port: 80 };
const OFFICE = { allow: ["10.0.0.2"] };
const ADMIN = { ...SHOP, path: "/admin", ...OFFICE };

test.each([
  ["a new guard", [SHOP], [{ ...SHOP, ...OFFICE }], [{ ...SHOP, ...OFFICE }]],
  ["a changed guard", [SHOP, { ...ADMIN, allow: ["10.0.0.1"] }], [SHOP, ADMIN], [SHOP, ADMIN]],
  ["a new guarded path", [SHOP], [SHOP, ADMIN], [SHOP, ADMIN]],
  ["a guard that the update removes", [SHOP, ADMIN], [SHOP], [SHOP, ADMIN]],
  ["no new domain", [SHOP], [SHOP, { ...ADMIN, domain: "new.test" }], [SHOP]],
])("the rollback of a failed update keeps %s", (_, before, failed, after) => {
  const cluster = new CanaryCluster({ routes: before });
  const [old] = cluster.state.jobs.get("j")?.spec.services ?? [];
  cluster.update("bad", { routes: failed });
  cluster.serve(45);
  expect(cluster.state.jobs.get("j")?.spec.services).toEqual([{ ...old, routes: after }]);
});

test("the rollback of a failed update opens no port around its new guard", () => {
  const other = { container: 22, host: 2222, protocol: "tcp" } as const;
  const ports = [{ ...other, container: 80, host: 8080 }, other];
  const cluster = new CanaryCluster({ routes: [SHOP], ports });
  cluster.update("bad", { routes: [{ ...SHOP, ...OFFICE }], ports: [other] });
  cluster.serve(90);
  const job = cluster.state.jobs.get("j");
  expect(job?.undone).toBeDefined();
  expect(job?.spec.services).toMatchObject([{ ports: [other], routes: [OFFICE] }]);
  expect(cluster.live("j").flatMap(({ spec }) => spec.ports)).not.toContainEqual(ports[0]);
});
