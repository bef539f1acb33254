import { expect, test } from "vitest";
import { present } from "../../../lib/assert.ts";
import type { ServiceSpec } from "../../../state/spec.ts";
import type { Task } from "../../../state/tasks/task.ts";
import { ROUTE } from "../../../test/fixtures/ingress.ts";
import { VisitedCluster } from "../../../test/fixtures/visited-cluster.ts";
import { sickTaskDrafts } from "../../../conditions/sick-tasks.ts";
import { afterLook, afterProbe, needsProbe, type PoolHealth, sicknessOf } from "./task-health.ts";

async function visited(base: Partial<ServiceSpec> = {}): Promise<[VisitedCluster, Task]> {
  const cluster = new VisitedCluster(base);
  await cluster.serve(12);
  return [cluster, present(cluster.live("j")[0], "a task runs")];
}

function causes({ sick }: VisitedCluster): readonly string[] {
  const drafts = sickTaskDrafts("j.web", [{ sickTasks: sick }]);
  return Array.from(drafts, ({ severity, cause }) => `${severity}: ${cause}`);
}

test.for([500, 0])(
  "a task that gives %i is out, is named, and returns when it works",
  async (status) => {
    const [cluster, { id, slot }] = await visited();
    cluster.statusOf = (task) => (task.id === id ? status : 200);
    await cluster.serve(15);
    expect(cluster.failedVisits).toBeLessThanOrEqual(5);
    expect(causes(cluster).join()).toMatch(`warning: j.web.${slot} gives`);
    cluster.statusOf = () => 200;
    await cluster.serve(60);
    expect([cluster.sick, cluster.ids.includes(id)]).toEqual([[], true]);
  },
);

test.for([
  ["all requests", {}, "/"],
  ["all requests, as the only replica", { replicas: 1 }, "/"],
  ["all requests, in a global service", { type: "system" }, "/"],
  ["only its visitors", {}, "/page"],
] as const)("a task that keeps failing %s is replaced without a gap", async ([, base, broken]) => {
  const [cluster, { id }] = await visited(base);
  const { length } = cluster.ids;
  cluster.paths = () => Array.from({ length: 5 }, () => broken);
  cluster.statusOf = (task, path) => (task.id === id && path === broken ? 0 : 200);
  await cluster.serve(55);
  expect([cluster.ids.includes(id), causes(cluster).length]).toEqual([true, 1]);
  await cluster.serve(30);
  expect([cluster.ids.includes(id), cluster.ids.length, cluster.fewest]).toEqual([
    false,
    length,
    length,
  ]);
});

test("a slot whose tasks keep falling sick gets ever fewer", async () => {
  const [cluster, { slot }] = await visited();
  const seen = new Set<string>();
  cluster.statusOf = (task) => {
    if (task.slot === slot) seen.add(task.id);
    return task.slot === slot && cluster.now - (task.startedAtMs ?? 0) > 20_000 ? 500 : 200;
  };
  await cluster.serve(900);
  expect(seen.size).toBe(3);
});

test("a replacement that fails too is given up, and tried ever more rarely", async () => {
  const [cluster, { id }] = await visited({ replicas: 1 });
  const tried = new Set<string>();
  cluster.statusOf = (task) => tried.add(task.id) && 0;
  await cluster.serve(1_200);
  expect(cluster.ids).toContain(id);
  expect(tried.size).toBeGreaterThan(2);
  expect(tried.size).toBeLessThan(7);
});

const RESTART = { condition: "none", delayMs: 0, maxAttempts: null, windowMs: 0 } as const;

test.for<Partial<ServiceSpec>>([
  { volumes: [{ kind: "anonymous", target: "/data", readOnly: false }] },
  {
    volumes: [{ kind: "bind", source: "/srv", shared: false, target: "/data", readOnly: false }],
    update: { order: "start-first" },
  },
  { partition: "at-most-one" },
  { restart: RESTART },
])("a sick task with %j is named, but never replaced", async (base) => {
  const [cluster, { id }] = await visited({ ...base, replicas: 1 });
  cluster.statusOf = (task) => (task.id === id ? 0 : 200);
  await cluster.serve(200);
  expect([cluster.ids, causes(cluster)]).toEqual([
    [id],
    [expect.stringMatching(/^critical: .* no answer/)],
  ]);
});

test("at most half of the tasks are out", async () => {
  const [cluster, { id }] = await visited({ replicas: 5 });
  cluster.statusOf = (task) => (task.id === id ? 200 : 500);
  await cluster.serve(20);
  expect(cluster.sick.map(({ isOut }) => isOut).toSorted((a, b) => Number(a) - Number(b))).toEqual([
    false,
    false,
    true,
    true,
  ]);
  expect(causes(cluster).join()).toMatch(/^critical/);
});

test.for([1, 2, 3])("an outage of the database takes none of %i tasks out", async (replicas) => {
  const [cluster] = await visited({ replicas });
  const before = cluster.ids;
  cluster.statusOf = () => 500;
  await cluster.serve(300);
  expect([cluster.ejected.size, cluster.ids]).toEqual([0, before]);
  expect(causes(cluster)).toHaveLength(Number(replicas === 1));
});

test.for([
  [{ isSticky: true }, ["/bad!", "/bad!", "/"]],
  [{}, ["/bad"]],
  // These all reach one task, until that is out.
  [{}, ["/bad", "/", "/"]],
] as const)("one visitor's broken path counts against no task (%j, %j)", async ([more, paths]) => {
  for (const status of [500, 0]) {
    const [cluster] = await visited({ routes: [{ ...ROUTE, ...more }] });
    const before = cluster.ids;
    cluster.paths = () => [...paths, ...paths];
    cluster.statusOf = (_, path) => (path === "/" ? 200 : status);
    for (let second = 0; second < 300; second++) {
      await cluster.serve(1);
      expect(causes(cluster)).toEqual([]);
    }
    expect(cluster.ids).toEqual(before);
    expect(cluster.probes).toBeLessThan(110);
  }
});

test("a cold task is not taken out, and a task without failures is not probed", async () => {
  const cluster = new VisitedCluster();
  // The last check of a deployment has probes of its own.
  cluster.apply({
    kind: "deployment-end",
    job: "j",
    index: cluster.state.deploymentOf("j")?.index ?? 0,
    jobIndex: cluster.state.jobs.get("j")?.modifiedIndex ?? 0,
    failure: null,
  });
  const [cold] = cluster.ids;
  cluster.statusOf = ({ id }) => (id === cold ? 502 : 200);
  await cluster.serve(9);
  cluster.statusOf = () => 200;
  await cluster.serve(60);
  expect([cluster.ejected.size, cluster.probes]).toEqual([0, 0]);
});

test("a long poll and an expensive start page make no task sick, and get few probes", () => {
  let [pool, probes]: [PoolHealth, number] = [new Map(), 0];
  for (let now = 0; now < 600_000; now += 1_000) {
    pool = afterLook(pool, new Map([["a", { requests: 0, errors: 0, waiting: 1 }]]), false, now);
    const health = present(pool.get("a"), "the task is watched");
    expect(sicknessOf(health, now)).toBeNull();
    if (!needsProbe(health, now)) continue;
    probes += 1;
    pool = new Map([
      ["a", afterProbe(health, { status: 0, siblings: "none", tookMs: 10_000 }, now)],
    ]);
  }
  expect(probes).toBe(3);
});
