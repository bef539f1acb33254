import { setImmediate as turn } from "node:timers/promises";
import { expect, test } from "vitest";
import { serverErrorDrafts, type Traffic } from "../../../conditions/server-errors.ts";
import type { DomainView } from "../../../contract/ingress.ts";
import { serviceSpec } from "../../../test/fixtures/cluster.ts";
import { overlayShop } from "../../../test/fixtures/overlay-shop.ts";
import { domainView } from "../../../test/fixtures/views.ts";
import type { RecordKind } from "./records.ts";
import { RouteProblems } from "./route-problems.ts";

const ROUTE = { domain: "a.test", path: "/", port: 80 };
const PROBE = "site.web fails the probes of a.test";

function site() {
  const cluster = overlayShop();
  cluster.put("site", serviceSpec("web", { routes: [ROUTE], replicas: 2 }));
  cluster.settle();
  const second = cluster.task("site", "web", 2).id;
  const world = { nowMs: 0, probes: 0, status: 200 as number | null, writes: [] as unknown[] };
  let ill: string | undefined;
  const problems = new RouteProblems({
    records: {
      get: <Value>({ schema }: RecordKind<Value>) =>
        world.writes.length === 0 ? null : { value: schema.parse(world.writes.at(-1)), version: 1 },
      put: (_kind, _id, value) => Promise.resolve(void world.writes.push(value)),
    },
    ask: ({ id }) => {
      world.probes += 1;
      return Promise.resolve({ status: id === (ill ?? id) ? world.status : 200 });
    },
    nowMs: () => world.nowMs,
    onNews() {},
  });
  /** Surveys every two seconds. Returns the summary of the condition at the end. */
  const after = async (seconds: number, more: Partial<DomainView> = {}, from: Traffic = {}) => {
    const view = domainView({ ...ROUTE, job: "site", service: "web", state: "serving", ...more });
    ill ??= more.sickTasks?.[0]?.task;
    let routes: readonly DomainView[] = [];
    for (const endMs = world.nowMs + seconds * 1_000; world.nowMs < endMs; world.nowMs += 2_000) {
      routes = problems.judge(cluster.state, [view], from);
      await turn();
    }
    return [...serverErrorDrafts("site.web", routes)][0]?.summary;
  };
  return { cluster, world, problems, after, second };
}

test.for([
  [500, 20],
  [503, 60],
] as const)("a probe with %i is a problem after %i s without visitors", async ([status, s]) => {
  const { world, after } = site();
  world.status = status;
  expect(await after(s, { probeStatus: status })).toBeUndefined();
  expect(await after(2, { probeStatus: status })).toBe(PROBE);
  world.status = 200;
  expect(await after(10, { probeStatus: status })).toBeUndefined();
});

test("a healthy route, and one that is not checked, cost no probe and no write", async () => {
  const { world, after } = site();
  expect(await after(100)).toBeUndefined();
  expect(await after(100, { probeStatus: 500, isChecked: false })).toBeUndefined();
  expect(world).toMatchObject({ probes: 0, writes: [] });
});

test.for([500, 0])("a task that gave %i outlasts its proxy and the manager", async (status) => {
  const { world, problems, after, second: task } = site();
  world.status = status;
  const sickTasks = [{ task, slot: 2, status, siblings: "work", isOut: true, forMs: 1e4 }] as const;
  expect(await after(4, { sickTasks })).toBeUndefined();
  expect(await after(600)).toBe(PROBE);
  problems.reset();
  world.status = null;
  expect([await after(2), await after(600, { state: "failing" })]).toEqual([PROBE, PROBE]);
  world.status = 200;
  expect(await after(10)).toBeUndefined();
  expect(world.writes).toHaveLength(2);
});

test("requests without an answer outlast both too, although probes pass", async () => {
  const { problems, after } = site();
  const counts = { requests: 50, errors: 50, unanswered: 50, slots: 5, quietMs: 0, clean: 0 };
  const errors = [{ route: "a.test", ...counts, isBadNow: true }];
  const summary = "Visitors of site.web get no answer";
  expect(await after(4, {}, { errors })).toBe(summary);
  problems.reset();
  expect(await after(60, {}, { working: [["a.test", 100_000]] })).toBe(summary);
  expect(await after(2, {}, { working: [["a.test", 0]] })).toBeUndefined();
  problems.reset();
  expect(await after(2)).toBeUndefined();
});

test.for([0, 1])("a stopped job with the same route, at index %i, hides no problem", (at) => {
  const { cluster, world, problems } = site();
  const running = domainView({ ...ROUTE, job: "site", service: "web", state: "serving" });
  const views = [running].toSpliced(at, 0, { ...running, job: "former", state: "stopped" });
  const counts = { requests: 50, errors: 50, slots: 5, quietMs: 0, clean: 0 };
  const errors = [{ route: "a.test", ...counts, isBadNow: true }];
  problems.judge(cluster.state, views, {});
  world.nowMs += 2_000;
  const routes = problems.judge(cluster.state, views, { errors });
  expect(routes.filter(({ serverErrors }) => serverErrors).map(({ job }) => job)).toEqual(["site"]);
});

test("a new task is probed at once", async () => {
  const { cluster, world, after } = site();
  world.status = 500;
  await after(30, { probeStatus: 500 });
  for (const before = world.probes; world.probes === before;) await after(2, { probeStatus: 500 });
  cluster.put("site", serviceSpec("other", { routes: [ROUTE] }));
  cluster.settle();
  world.status = 200;
  expect(await after(4, { service: "other" })).toBeUndefined();
});
