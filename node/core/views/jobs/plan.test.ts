import * as fc from "fast-check";
import { expect, test } from "vitest";
import { z } from "zod";
import { snapshotChunks } from "../../../../state/snapshot/snapshot.ts";
import type { ServiceSpec } from "../../../../state/spec.ts";
import { jobPut, serviceSpec, TestCluster } from "../../../../test/fixtures/cluster.ts";
import { setAvailability } from "../../../../test/fixtures/maintenance.ts";
import { answerPlan } from "./plan.ts";

const step = z.object({
  action: z.string(),
  slot: z.string(),
  to: z.string().nullable(),
  message: z.string(),
});
const shape = z.object({ changed: z.boolean(), steps: z.array(step), counts: z.unknown() });

function plan(
  cluster: TestCluster,
  job: string,
  ...services: readonly ServiceSpec[]
): z.infer<typeof shape> {
  const context = { timeMs: cluster.now, massFailurePercent: 50, usage: () => null };
  const answer = answerPlan(cluster.state, jobPut(job, ...services), context);
  return z.object({ body: shape }).parse(answer).body;
}

function settle(cluster: TestCluster): void {
  for (let i = 0; i < 8; i++) {
    cluster.settle();
    cluster.now += 10_000;
  }
}

function running(...services: readonly ServiceSpec[]): TestCluster {
  const cluster = new TestCluster();
  cluster.admit("a", "b", "c");
  cluster.put("j", ...services);
  settle(cluster);
  return cluster;
}

const anyServices = fc
  .uniqueArray(
    fc.record({
      name: fc.constantFrom("s", "t", "u"),
      image: fc.constantFrom("a:1", "a:2"),
      replicas: fc.nat(4),
    }),
    { minLength: 1, selector: ({ name }) => name },
  )
  .map((all) => all.map((each) => serviceSpec(each.name, each)));

test("a plan changes nothing, and names exactly the slots that the submission then changes", async () => {
  const property = fc.property(anyServices, anyServices, (first, second) => {
    const cluster = running(...first);
    const text = (): string =>
      Buffer.concat([...snapshotChunks(cluster.state.freeze())]).toString();
    const slots = (): ReadonlyMap<string, string> =>
      new Map(cluster.live("j").map((task) => [`j.${task.service}.${task.slot}`, task.id]));
    const [untouched, before] = [text(), slots()];
    const { changed, steps } = plan(cluster, "j", ...second);
    expect(text()).toBe(untouched);
    expect(cluster.put("j", ...second)).toMatchObject({ changed });
    settle(cluster);
    const after = slots();
    const real = [...new Set([...before.keys(), ...after.keys()])]
      .filter((slot) => before.get(slot) !== after.get(slot))
      .map(
        (slot) => `${!before.has(slot) ? "place" : after.has(slot) ? "restart" : "stop"} ${slot}`,
      );
    expect(steps.map(({ action, slot }) => `${action} ${slot}`).toSorted()).toEqual(
      real.toSorted(),
    );
    expect(steps.filter(({ action, to }) => action !== "stop" && to === null)).toEqual([]);
  });
  await fc.assert(property, { numRuns: 50 });
});

test("a plan names the nodes that new tasks then get", () => {
  const cluster = running(serviceSpec("s", { replicas: 2 }));
  const service = serviceSpec("s", { replicas: 4 });
  const { steps } = plan(cluster, "k", service);
  cluster.put("k", service);
  cluster.settle();
  expect(steps.map(({ to }) => `id-${to}`)).toEqual(cluster.live("k").map(({ node }) => node));
});

test.each(["j", "new"])("a plan for job %s says why a task would find no node", (job) => {
  const reservations = { cpuMilli: 100, memoryMib: 99_000, diskMib: 0 };
  const { steps } = plan(running(serviceSpec("s")), job, serviceSpec("s", { reservations }));
  expect(steps).toMatchObject([{ action: "wait", message: expect.stringContaining("memory") }]);
});

test("the plan of a huge job has a limited list, but counts all slots", () => {
  const reservations = { cpuMilli: 0, memoryMib: 0, diskMib: 0 };
  const huge = serviceSpec("s", { replicas: 20_000, reservations });
  const { steps, counts } = plan(running(serviceSpec("s")), "k", huge);
  expect(steps).toHaveLength(1_000);
  const numbers = Object.values(z.record(z.string(), z.number()).parse(counts));
  expect(numbers.reduce((a, b) => a + b)).toBe(20_000);
});

test("a plan names the task of another job that would have to make room", () => {
  const reservations = { cpuMilli: 3_000, memoryMib: 0, diskMib: 0 };
  const cluster = running(serviceSpec("s", { reservations, replicas: 3, priority: 10 }));
  expect(plan(cluster, "k", serviceSpec("s", { reservations, priority: 90 })).steps).toMatchObject([
    { action: "stop", slot: expect.stringMatching(/^j\./) },
    { action: "place", slot: "k.s.1" },
  ]);
});

test("a plan for a global service names each node that is not drained", () => {
  const cluster = running(serviceSpec("agent", { type: "system" }));
  setAvailability(cluster, "a", "draining");
  setAvailability(cluster, "b", "cordoned");
  settle(cluster);
  const changed = serviceSpec("agent", { type: "system", environment: { A: "1" } });
  const { steps } = plan(cluster, "j", changed);
  expect(steps.map(({ action, to }) => `${action} ${to}`)).toEqual(["restart b", "restart c"]);
});
