import { expect, test } from "vitest";
import type { Task } from "../../state/tasks/task.ts";
import { RollingCluster } from "../../test/fixtures/rolling-cluster.ts";

/** Goes from `v1` to `v2` and back. `trouble` says how the first slot fails on the way back. */
function failRollback(replicas: number, trouble: "dies" | "refused"): RollingCluster {
  const base = { replicas, update: { order: "stop-first" } } as const;
  const cluster = new RollingCluster(base);
  cluster.update("v2");
  cluster.run(20);
  cluster.apply({ kind: "job-rollback", job: "j", ifVersion: null, to: null });
  for (let second = 0; second < 20; second++) {
    cluster.pass();
    const task = cluster.task("j", "web", 1);
    if (task.spec.image !== "v1") cluster.work();
    else if (trouble === "refused") cluster.report(task, "rejected");
    else cluster.report(task, "running", { healthy: false, pause: "restart" });
    cluster.now += 1_000;
  }
  expect(cluster.rollout).toMatchObject({ kind: "rollback", state: "paused" });
  return cluster;
}

function restart(cluster: RollingCluster, { id }: Task): void {
  cluster.apply({ kind: "task-restart", task: id });
}

test.each<[string, typeof restart]>([
  ["is stopped, as for a restore", restart],
  ["is lost", (cluster, { node }) => cluster.liveness(node?.slice(3) ?? "", "down")],
  [
    "has given up",
    (cluster, task) => {
      cluster.report(task, "failed");
      cluster.run(1);
      restart(cluster, cluster.task("j", "web", 1));
    },
  ],
])("if the task of a failed rollback %s, the next has the job's version", (_, end) => {
  const cluster = failRollback(1, "dies");
  end(cluster, cluster.task("j", "web", 1));
  cluster.run(10);
  expect(cluster.images).toBe("v1");
});

test("a failed rollback does not spread to the slots that have not had their turn", () => {
  const cluster = failRollback(3, "dies");
  for (const task of cluster.live("j")) restart(cluster, task);
  cluster.run(10);
  expect(cluster.images).toBe("v1 v2 v2");
});

test("a slot whose rollback no node can start gets the version that worked", () => {
  expect(failRollback(1, "refused").images).toBe("v2");
});
