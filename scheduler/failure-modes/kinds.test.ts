import * as fc from "fast-check";
import { expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { jobView } from "../../node/core/views/jobs/job.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { idOf, serviceSpec, TestCluster } from "../../test/fixtures/cluster.ts";

const EDGE = [{ attribute: "node.labels.edge", operator: "==", value: "yes" }] as const;
const ports = [{ container: 80, host: 80, protocol: "tcp", mode: "host" }] as const;
const volumes = [
  { kind: "named", name: "data", target: "/data", readOnly: false, driver: null, shared: false },
] as const;

function agent(changes: Partial<ServiceSpec> = {}): ServiceSpec {
  return serviceSpec("agent", { type: "system", ...changes });
}

function nodesOf(cluster: TestCluster): readonly string[] {
  return cluster
    .live("mon")
    .map(({ node }) => node?.slice(3) ?? "pending")
    .toSorted();
}

/** Lets enough time pass for any rollout. */
function finish(cluster: TestCluster, check: () => void = () => {}): void {
  for (let round = 0; round < 30; round++) {
    cluster.pass();
    check();
    cluster.work();
    cluster.now += 6000;
  }
}

test("a filtered node is no failure of a global service, and a new node gets its task at once", () => {
  const cluster = new TestCluster();
  cluster.admit("a");
  cluster.put("mon", agent({ constraints: EDGE }));
  expect(cluster.pass()).toBe(0);
  cluster.admitWith("b", { labels: { edge: "yes" } });
  cluster.pass();
  expect(nodesOf(cluster)).toEqual(["b"]);
  cluster.settle();
  const view = jobView(cluster.state, present(cluster.state.jobs.get("mon"), "the job"));
  expect(view).toMatchObject({ status: "running", services: [{ desired: 1, message: "" }] });
});

test.each([{ ports }, { reservations: { cpuMilli: 3000, memoryMib: 0, diskMib: 0 } }])(
  "a global service gets the port or the room of a new node before tasks that wait: %j",
  (needs) => {
    const cluster = new TestCluster();
    cluster.put("before", serviceSpec("web", needs));
    cluster.put("mon", agent(needs));
    cluster.put("after", serviceSpec("web", needs));
    cluster.settle();
    cluster.admit("a");
    cluster.settle();
    expect(nodesOf(cluster)).toEqual(["a"]);
  },
);

test("a cordoned node keeps its global task, and a drained node stops it last", () => {
  const cluster = new TestCluster();
  const set = (availability: "cordoned" | "draining"): unknown =>
    cluster.apply({ kind: "node-availability", node: idOf("a"), availability });
  cluster.admit("a");
  cluster.put("shop", serviceSpec("web"));
  cluster.put("mon", agent());
  cluster.settle();
  cluster.admit("b");
  set("cordoned");
  cluster.put("mon", agent({ image: "nginx:2" }));
  finish(cluster);
  expect(cluster.live("mon").map(({ spec }) => spec.image)).toEqual(["nginx:2", "nginx:2"]);
  set("draining");
  finish(cluster, () => {
    const hasOthers = cluster.live("shop").some(({ node }) => node === idOf("a"));
    expect(hasOthers && cluster.task("mon", "agent", 1).desired === "stopped").toBe(false);
  });
  expect(nodesOf(cluster)).toEqual(["b"]);
});

test.each([{}, { ports }])("a global service is updated node by node: %j", (needs) => {
  const cluster = new TestCluster();
  cluster.admit("a", "b", "c");
  cluster.put("mon", agent(needs));
  finish(cluster);
  cluster.put("mon", agent({ ...needs, image: "nginx:2" }));
  finish(cluster, () => {
    const up = cluster.live("mon").filter((t) => t.state === "running" && t.desired === "running");
    expect(up.length).toBeGreaterThanOrEqual("ports" in needs ? 2 : 3);
  });
  expect(cluster.live("mon").map(({ spec }) => spec.image)).toEqual(Array(3).fill("nginx:2"));
});

test("a broken update of a global service is rolled back, and its mode cannot change", () => {
  const cluster = new TestCluster();
  cluster.admit("a", "b", "c");
  cluster.put("mon", agent({ ports }));
  finish(cluster);
  const before = cluster.live("mon").map(({ id }) => id);
  expect(cluster.put("mon", agent({ type: "service" })).kind).toBe("refused");
  cluster.put("mon", agent({ ports, image: "broken" }));
  finish(cluster, () => {
    for (const task of cluster.replicas("mon"))
      if (task.spec.image === "broken") cluster.report(task, "failed", { exitCode: 1 });
  });
  expect(cluster.live("mon").map(({ spec }) => spec.image)).toEqual(Array(3).fill("nginx:1"));
  expect(cluster.live("mon").filter(({ id }) => before.includes(id))).toHaveLength(2);
});

test("each ready node that matches ends up with exactly one task", async () => {
  const verbs = fc.constantFrom("edge", "plain", "down", "ready", "remove", "update", "replicate");
  const steps = fc.array(fc.tuple(verbs, fc.constantFrom("a", "b", "c"), fc.boolean()), {
    maxLength: 20,
    size: "max",
  });
  await fc.assert(
    fc.property(steps, fc.constantFrom({}, { ports, volumes }), (list, needs) => {
      const cluster = new TestCluster();
      const put = (image: string, type: ServiceSpec["type"] = "system"): void => {
        const service = agent({ ...needs, constraints: EDGE, image, type });
        if (cluster.put("mon", service).kind === "done") return;
        cluster.apply({ kind: "job-stop", job: "mon", service: null });
        cluster.put("mon", service);
      };
      put("first");
      for (const [verb, name, settles] of list) {
        if (verb === "edge") cluster.admitWith(name, { labels: { edge: "yes" } });
        else if (verb === "plain") cluster.admit(name);
        else if (verb === "update") put(name);
        else if (verb === "replicate") put(name, "service");
        else if (verb === "remove")
          cluster.apply({ kind: "node-remove", node: idOf(name), force: true });
        else cluster.liveness(name, verb);
        if (settles) cluster.settle();
      }
      put("last");
      finish(cluster);
      const wanted = [...cluster.state.nodes.values()].filter(
        ({ liveness, labels }) => liveness === "ready" && "edge" in labels,
      );
      expect(nodesOf(cluster)).toEqual(wanted.map(({ name }) => name).toSorted());
      expect(cluster.live("mon").filter(({ spec }) => spec.image !== "last")).toEqual([]);
    }),
    { numRuns: 100 },
  );
});
