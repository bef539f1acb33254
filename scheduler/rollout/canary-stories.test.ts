import { expect, test } from "vitest";
import { Prng } from "../../lib/prng.ts";
import { isSuccessor } from "../../state/tasks/task.ts";
import { CanaryCluster } from "../../test/fixtures/canary-cluster.ts";
import { idOf } from "../../test/fixtures/cluster.ts";

const NODES = ["a", "b", "c"];
const STORIES = Number(process.env["CANARY_STORIES"] ?? 40);
const WEB = { job: "j", service: "web", ifVersion: null } as const;

function deeds(cluster: CanaryCluster, prng: Prng): readonly (() => unknown)[] {
  const name = prng.pick(NODES);
  const node = idOf(name);
  const crash = { healthy: false, pause: "restart", message: "exit code 1" } as const;
  return [
    () => cluster.update(prng.pick(["v2", "v3", "checked"])),
    () => cluster.update(prng.pick(["dies", "missing", "late"])),
    () => cluster.apply({ kind: "job-restart", ...WEB }),
    () => cluster.apply({ kind: "job-promote", job: "j", service: null }),
    () => cluster.apply({ kind: "job-rollback", job: "j", to: null, ifVersion: null }),
    () =>
      cluster.apply({
        kind: "job-scale",
        job: "j",
        ifVersion: null,
        replicas: { web: prng.between(0, 4) },
      }),
    () => cluster.apply({ kind: "job-stop", job: "j", service: null }),
    () => cluster.apply({ kind: "job-start", job: "j", service: null }),
    () => cluster.apply({ kind: "node-availability", node, availability: "draining" }),
    () => cluster.apply({ kind: "node-availability", node, availability: "active" }),
    () => cluster.liveness(name, "down"),
    () => cluster.liveness(name, "ready"),
    () =>
      cluster
        .live("j")
        .slice(0, 1)
        .filter((task) => task.state === "running")
        .map((task) => cluster.report(task, "running", crash)),
  ];
}

test.each(Array.from({ length: STORIES }, (_, seed) => seed))(
  "whatever happens during a canary in story %i, its rollout ends",
  (seed) => {
    const prng = new Prng(seed ^ 0x57a7);
    const update = { parallelism: prng.pick([0, 1, 2]) };
    const canary = { percent: prng.pick([10, 50]), forMs: 20_000 };
    const cluster = new CanaryCluster({ type: prng.pick(["service", "system"]), update, canary });
    cluster.update("v2");
    for (let step = 0; step < 6; step++) {
      cluster.serve(prng.pick([0, 1, 3, 7, 20]));
      prng.pick(deeds(cluster, prng))();
    }
    for (const name of NODES) {
      cluster.liveness(name, "ready");
      cluster.apply({ kind: "node-availability", node: idOf(name), availability: "active" });
    }
    cluster.apply({ kind: "job-start", job: "j", service: null });
    for (const task of cluster.live("j"))
      if (task.pause === "restart") cluster.report(task, "running", { attempts: 2 });
    for (let waited = 0; waited < 30 && cluster.rollout?.state === "running"; waited++)
      cluster.serve(10);
    cluster.serve(2);
    const { state, canary: last } = cluster.rollout ?? {};
    expect({ state, last, images: cluster.images }).not.toMatchObject({ state: "running" });
    expect(cluster.live("j").filter(isSuccessor)).toEqual([]);
  },
);
