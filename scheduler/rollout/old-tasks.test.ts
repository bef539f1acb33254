import { describe, expect, test } from "vitest";
import type { ServiceSpec } from "../../state/spec.ts";
import { isUp, type Task } from "../../state/tasks/task.ts";
import { CanaryCluster } from "../../test/fixtures/canary-cluster.ts";
import { serviceSpec } from "../../test/fixtures/cluster.ts";
import { VOLUME } from "../../test/fixtures/maintenance.ts";
import { awaits, ONCE } from "../../test/fixtures/release-cluster.ts";
import { RollingCluster } from "../../test/fixtures/rolling-cluster.ts";

const NODES = ["a", "b", "c"];
const ACTIVE = { test: ["CMD", "true"], intervalMs: 500, timeoutMs: 1_000 };

function web(cluster: RollingCluster): readonly Task[] {
  return cluster.live("j").filter(({ service }) => service === "web");
}

function setHealth(cluster: RollingCluster, healthy: boolean): void {
  for (const task of web(cluster))
    if (task.spec.image === "v1" && task.desired === "running")
      cluster.report(task, "running", { healthy, startedAtMs: cluster.now });
}

/** Replaces all tasks, and returns a function that lets the new ones start. */
function pullAnew(cluster: RollingCluster, replace: () => void): () => void {
  for (const name of NODES) cluster.troubles.set(`id-${name} web`, "pulling");
  replace();
  cluster.run(1);
  return () => {
    cluster.troubles.clear();
    setHealth(cluster, true);
  };
}

/** Each leaves `v1` without a task that serves, and returns a function that ends this. */
const ABSENCES = {
  "start late": (cluster: RollingCluster) =>
    pullAnew(cluster, () => {
      for (const { id } of web(cluster)) cluster.apply({ kind: "task-restart", task: id });
    }),
  "start late on trial": (cluster: RollingCluster) =>
    pullAnew(cluster, () => {
      setHealth(cluster, false);
      cluster.apply({ kind: "job-restart", job: "j", service: "web", ifVersion: null });
    }),
  "are all unhealthy": (cluster: RollingCluster) => {
    setHealth(cluster, false);
    return () => setHealth(cluster, true);
  },
  "return with their nodes": (cluster: RollingCluster) => {
    const ids = web(cluster).map(({ id }) => id);
    for (const name of NODES) cluster.liveness(name, "down");
    return () => {
      for (const name of NODES) cluster.liveness(name, "ready", ids);
    };
  },
};

function release(cluster: RollingCluster, image: string): void {
  cluster.update(image, awaits("migrate"), serviceSpec("migrate", ONCE));
  cluster.run(2);
}

describe.each<[string, Partial<ServiceSpec>, number]>([
  ["start-first", {}, 3],
  // No snapshot has a replica set's data, so only its file can ask to go back.
  [
    "a replica set",
    { active: ACTIVE, volumes: [VOLUME], update: { parallelism: 0, failureAction: "rollback" } },
    2,
  ],
])("with %s", (_, base, fewest) => {
  test.each(
    Object.entries(ABSENCES).flatMap(
      ([how, begin]) =>
        [
          [how, "v2", "complete", "v2", begin],
          [how, "dies", "complete", "v1", begin],
          [how, "v2", "failed", "v1", begin],
        ] as const,
    ),
  )("tasks that %s serve through %s with a %s migration", (_how, image, end, last, begin) => {
    const cluster = new RollingCluster(base);
    const serve = begin(cluster);
    release(cluster, image);
    serve();
    cluster.run(2);
    expect(cluster.images).toBe("v1 v1 v1");
    cluster.fewest = Infinity;
    cluster.report(cluster.task("j", "migrate", 1), end);
    cluster.run(25);
    expect(cluster).toMatchObject({
      images: `${last} ${last} ${last}`,
      fewest: end === "failed" ? 3 : fewest,
      rollout: { state: "done", kind: last === "v1" ? "rollback" : "update" },
    });
  });
});

describe.each(["start late", "are all unhealthy"] as const)("tasks that %s", (how) => {
  test("are spared by a plan from before they served", () => {
    const cluster = new RollingCluster();
    const serve = ABSENCES[how](cluster);
    const { ids } = cluster;
    cluster.update("dies");
    const { actions } = cluster.plan(100);
    expect(actions).toHaveLength(3);
    serve();
    cluster.apply({ kind: "plan", actions });
    cluster.run(15);
    expect(cluster).toMatchObject({ ids, rollout: { kind: "rollback", state: "done" } });
  });

  test("get their version back if the migration fails before they serve", () => {
    const cluster = new RollingCluster();
    const serve = ABSENCES[how](cluster);
    release(cluster, "v2");
    cluster.report(cluster.task("j", "migrate", 1), "failed");
    cluster.run(10);
    expect(cluster.state.jobs.get("j")?.spec.services[0]?.image).toBe("v1");
    serve();
    cluster.run(1);
    expect(web(cluster).filter(isUp)).toHaveLength(3);
  });

  test("do not delay a fix while they do not serve", () => {
    const cluster = new RollingCluster();
    ABSENCES[how](cluster);
    cluster.update("v2");
    cluster.run(1);
    expect(cluster.images).toBe("v2 v2 v2");
  });
});

test.each([
  ["v2", "v2 v2 v2"],
  ["dies", "v1 v1 v1"],
])("if %s has run elsewhere when old tasks return, the service has %s", (image, images) => {
  const cluster = new RollingCluster();
  cluster.admit("d");
  const serve = ABSENCES["return with their nodes"](cluster);
  cluster.update(image);
  cluster.run(10);
  serve();
  expect(web(cluster).filter(isUp)).toHaveLength(3);
  cluster.run(15);
  expect(cluster.images).toBe(images);
});

test("a late rollout returns to the settings that the old tasks had last", () => {
  const cluster = new RollingCluster();
  const labels = { later: "yes" };
  cluster.update("v1", { labels });
  setHealth(cluster, false);
  cluster.update("dies");
  setHealth(cluster, true);
  cluster.run(10);
  expect(cluster.state.jobs.get("j")?.spec.services).toMatchObject([{ image: "v1", labels }]);
});

describe.each(Object.entries(ABSENCES))("beside tasks that %s", (_, begin) => {
  test.each([
    ["v2", "v2 v2 v2"],
    ["bad", "v1 v1 v1"],
  ])("%s has its canary, which leads to %s", (image, images) => {
    const cluster = new CanaryCluster();
    const serve = begin(cluster);
    release(cluster, image);
    serve();
    cluster.run(2);
    cluster.report(cluster.task("j", "migrate", 1), "complete");
    cluster.serve(50);
    expect(cluster.images.match(/v1/g)).toHaveLength(3);
    cluster.serve(50);
    expect(cluster).toMatchObject({ images, rollout: { state: "done" } });
  });
});

test("a plan from before an old task worked does not take the way back to it", () => {
  const cluster = new RollingCluster({ replicas: 1, volumes: [VOLUME] });
  const old = cluster.task("j", "web", 1);
  cluster.report(old, "running", { attempts: 2, startedAtMs: cluster.now });
  cluster.update("dies");
  cluster.now += 5_000;
  const actions = [{ kind: "retire", task: old.id, version: 2, promised: 0 }] as const;
  cluster.apply({ kind: "plan", actions });
  cluster.run(20);
  expect(cluster.images).toBe("v1");
});
