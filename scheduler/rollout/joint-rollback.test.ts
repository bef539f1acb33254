import { expect, test } from "vitest";
import {
  awaits,
  type Changes,
  FAILS,
  ONCE,
  ReleaseCluster,
} from "../../test/fixtures/release-cluster.ts";

const J = { job: "j", ifVersion: null } as const;
/** It fails when the rollout of the worker is done. */
const LATE = { web: { command: ["late"] } };
const DATA = {
  volumes: [
    { kind: "named", name: "data", driver: null, shared: false, target: "/data", readOnly: false },
  ],
} as const;

function deployed(base: Changes = {}): ReleaseCluster {
  const cluster = new ReleaseCluster(base);
  cluster.deploy(1, {}, 10);
  return cluster;
}

function rollBack(cluster: ReleaseCluster): void {
  cluster.apply({ ...J, kind: "job-rollback", to: null });
  cluster.run(30);
}

const APP = { image: "app" };
const ONE_IMAGE = { web: APP, worker: APP, nightly: APP, migrate: APP };

test.each<[string, Changes, Changes]>([
  ["one build, at once", {}, { web: FAILS }],
  ["one build, late", {}, LATE],
  ["one image", ONE_IMAGE, LATE],
  ["one build and a volume", { worker: DATA }, LATE],
])(
  "services with %s go back together, without the migration and the database",
  (_, base, broken) => {
    const cluster = deployed(base);
    cluster.deploy(2, { ...broken, db: { image: "postgres:18" } }, 60);
    expect(cluster.rollback).toEqual({
      failed: 2,
      to: 1,
      wentBack: ["web", "worker", "nightly"],
      staysNew: ["db", "migrate"],
    });
    cluster.apply({ kind: "job-trigger", job: "j", service: "nightly" });
    cluster.run(1);
    expect([cluster.serving("web"), cluster.serving("worker")]).toEqual(["1 1 1", "1"]);
    expect([cluster.starts("migrate"), cluster.starts("nightly")]).toEqual(["1 2", "1"]);
  },
);

test("the failure names its task", () => {
  const cluster = deployed();
  cluster.deploy(2, { web: FAILS }, 1);
  const failed = cluster.state.tasksOfJob("j").filter(({ state }) => state === "failed");
  expect(failed).toMatchObject([{ id: cluster.job.rollouts?.[0]?.failure?.task }]);
});

test.each<[string, Changes]>([
  ["the failed service has a failure_action", { web: { update: { failureAction: "rollback" } } }],
  ["it has a failure_action", { worker: { update: { failureAction: "pause" } } }],
  ["it has another image", { worker: APP }],
  ["it keeps data for the failed service", { worker: DATA, web: awaits("worker", "started") }],
  ["it has run to its end", { worker: ONCE }],
])("a service stays new if %s", (_, base) => {
  const cluster = deployed(base);
  cluster.deploy(2, LATE);
  expect([cluster.serving("web"), cluster.starts("worker")]).toEqual(["1 1 1", "1 2"]);
});

test("services that the Docker API updates go back one by one", () => {
  const cluster = deployed(ONE_IMAGE);
  for (const old of cluster.job.spec.services.filter(({ name }) => name.startsWith("w"))) {
    const service = { ...old, environment: { RELEASE: "2" }, ...(old.name === "web" && LATE.web) };
    const ifIndex = cluster.state.serviceRecord("j", old.name)?.modifiedIndex ?? 0;
    cluster.apply({ kind: "service-put", job: "j", service, ifIndex });
  }
  cluster.run(40);
  expect(cluster.rollback).toMatchObject({ wentBack: ["web"], staysNew: ["worker"] });
});

test("a release that took over from an unfinished one goes back before both", () => {
  const cluster = deployed();
  cluster.deploy(2, {}, 8);
  cluster.deploy(3, LATE, 7);
  cluster.apply({ ...J, kind: "job-scale", replicas: { worker: 2 } });
  cluster.run(40);
  expect(cluster.rollback).toMatchObject({ failed: 3, to: 1 });
  expect([cluster.serving("web"), cluster.serving("worker")]).toEqual(["1 1 1", "1 1"]);
});

test("a release that fails during a joint rollback does not bring back the failed one", () => {
  const cluster = deployed();
  cluster.deploy(2, LATE, 10);
  cluster.deploy(3, { worker: FAILS });
  expect([cluster.serving("web"), cluster.serving("worker")]).toEqual(["1 1 1", "1"]);
});

test.each([2, 3])(
  "a rollback after the automatic one of release %i keeps what serves",
  (release) => {
    const cluster = deployed();
    cluster.deploy(2);
    const { spec } = cluster.job;
    cluster.deploy(release, LATE);
    cluster.deploy(release, LATE);
    const { upIds } = cluster;
    rollBack(cluster);
    expect(cluster).toMatchObject({ upIds, job: { spec } });
  },
);

test("a rollback skips a mixture, also one that was scaled", () => {
  const cluster = deployed();
  const { spec } = cluster.job;
  cluster.deploy(2, LATE);
  cluster.apply({ ...J, kind: "job-scale", replicas: { worker: 2 } });
  cluster.deploy(3);
  rollBack(cluster);
  expect(cluster.job.spec).toEqual(spec);
});

test("a rollback returns to a mixture that a user has submitted since", () => {
  const cluster = deployed();
  const db = { image: "postgres:18" };
  cluster.deploy(1, { ...LATE, db });
  cluster.deploy(1, { db });
  const { spec } = cluster.job;
  cluster.deploy(2, { db });
  rollBack(cluster);
  expect(cluster.job.spec).toEqual(spec);
});
