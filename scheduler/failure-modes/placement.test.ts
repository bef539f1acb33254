import { expect, test } from "vitest";
import { idOf, serviceSpec } from "../../test/fixtures/cluster.ts";
import { inZone, nodesOf, reserving, ZONE, zoned } from "../../test/fixtures/placement.ts";
import { busyNodes } from "../busy-nodes.ts";
import { PassCache } from "../pass-cache.ts";
import { BEST, NodeChoice } from "../placement/choice.ts";
import { NodePool } from "../placement/node-pool.ts";
import { schedule } from "../schedule.ts";

/** Ways in which schedulers are known to place tasks badly. */

const JOBS = ["p", "q", "r", "s", "t", "u"];

test("herd: tasks that reserve nothing do not all rush to a new node", () => {
  const cluster = zoned("a", "b");
  cluster.put("old", serviceSpec("s", { replicas: 3, ...reserving(0) }));
  cluster.settle();
  cluster.admit("new");
  for (const job of JOBS) cluster.put(job, serviceSpec("s", reserving(0)));
  cluster.pass();
  expect(nodesOf(cluster, ...JOBS)).toBe("a b b new new new");
});

test("herd: measured load shifts some tasks to the idle node, but not all", () => {
  const cluster = zoned("a", "b");
  cluster.busyNodes = busyNodes(cluster.state.nodes.values(), (id) =>
    id === idOf("a") ? { memoryMib: 6000, load1Milli: 0 } : null,
  );
  for (const job of JOBS) cluster.put(job, serviceSpec("s"));
  cluster.pass();
  expect(nodesOf(cluster, ...JOBS)).toBe("a a b b b b");
});

test("spread by count: one large task weighs more than many small ones", () => {
  const cluster = zoned("a", "b");
  cluster.put("large", serviceSpec("s", reserving(3000)));
  for (const job of JOBS) cluster.put(job, serviceSpec("s"));
  cluster.pass();
  expect(nodesOf(cluster, ...JOBS)).toBe("b b b b b b");
});

test.each(["end", "join", "return"])(
  "pending despite room: the pass after the %s places",
  (how) => {
    const cluster = zoned("a", "b");
    cluster.liveness("b", "down");
    for (const job of ["first", "j"]) cluster.put(job, serviceSpec("s", reserving(4000)));
    cluster.settle();
    cluster.apply({ kind: "job-stop", job: "first", service: null });
    cluster.pass();
    expect(nodesOf(cluster, "j")).toBe("-");
    if (how === "end") cluster.work();
    else if (how === "join") cluster.admit("c");
    else cluster.liveness("b", "ready");
    cluster.pass();
    expect(cluster.task("j", "s", 1).state).toBe("assigned");
  },
);

test("pending without a reason: every node is counted, and no timer polls", () => {
  const cluster = zoned("a1", "a2", "a3", "b1");
  cluster.liveness("a3", "down");
  cluster.put("j", serviceSpec("s", { ...reserving(5000), constraints: [inZone("a")] }));
  cluster.pass();
  expect(cluster.task("j", "s", 1).message).toMatchObject({
    excluded: [
      { filter: "down", nodes: 1 },
      { filter: "constraint", nodes: 1 },
      { filter: "resource", nodes: 2, needed: 5000, bestFree: 4000 },
    ],
  });
  const next = schedule(cluster.state, cluster.now + 3_600_000, 100, cluster.passOptions);
  expect(next).toMatchObject({ actions: [], wakeAtMs: null });
});

test("rejected plans: jobs that want the same host port are settled by one plan", () => {
  const cluster = zoned("a", "b");
  const ports = [{ container: 80, host: 80, protocol: "tcp" }] as const;
  for (const job of JOBS) cluster.put(job, serviceSpec("s", { ports }));
  expect([cluster.pass(), cluster.pass()]).toEqual([6, 0]);
  expect(nodesOf(cluster, ...JOBS)).toBe("- - - - a b");
});

test("evaluation storm: a change of one job wakes no other, and rewrites no pending task", () => {
  const cluster = zoned("a", "b");
  for (const job of JOBS) cluster.put(job, serviceSpec("s"));
  cluster.put("waits", serviceSpec("s", { ...reserving(5000), replicas: 50 }));
  cluster.settle();
  const cache = new PassCache();
  schedule(cluster.state, cluster.now, 100, cluster.passOptions, cache);
  cluster.put("p", serviceSpec("s", { replicas: 3 }));
  expect([cluster.pass(), cluster.pass()]).toEqual([2, 0]);
  const { jobs } = cache.unsettled(cluster.state, null, cluster.now);
  expect(jobs.map(({ name }) => name)).toEqual(["p", "waits"]);
});

test("slow spread: a placement does not look at all nodes again", () => {
  const cluster = zoned(...Array.from({ length: 300 }, (_, i) => `${"abc"[i % 3]}${i}`));
  let looks = 0;
  const wish = {
    ...inZone("none"),
    operator: "!=" as const,
    get weight(): number {
      looks += 1;
      return 1;
    },
  };
  const service = serviceSpec("s", { replicas: 300, spread: [ZONE], affinity: [wish] });
  const choice = new NodeChoice(new NodePool(cluster.state, new Map()), service, []);
  for (let i = 0; i < 300; i++) choice.takeBest(() => BEST);
  expect(choice.replicas.live.size).toBe(300);
  expect(looks).toBeLessThan(4 * 300);
});

test("weak affinity: the smallest weight beats an empty node, until its own node is full", () => {
  const cluster = zoned("a", "b", "c");
  const affinity = [
    { ...inZone("c"), weight: 1 },
    { ...inZone("a"), weight: -1 },
  ];
  cluster.put("j", serviceSpec("s", { ...reserving(1300), replicas: 4, affinity }));
  cluster.pass();
  expect(nodesOf(cluster, "j")).toBe("b c c c");
});

test("node heating: the node that has run an image does not attract all its replicas", () => {
  const cluster = zoned("a");
  cluster.put("j", serviceSpec("s", { replicas: 3 }));
  cluster.settle();
  cluster.admit("b", "c");
  for (const task of cluster.live("j")) cluster.report(task, "stopped");
  cluster.pass();
  expect(nodesOf(cluster, "j")).toBe("a b c");
});
