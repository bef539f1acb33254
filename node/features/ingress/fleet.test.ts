import { setImmediate as turn } from "node:timers/promises";
import { expect, test } from "vitest";
import { INGRESS_SETTINGS } from "../../../state/names.ts";
import type { IngressSettings } from "../../../state/ingress/routes.ts";
import { idOf, serviceSpec } from "../../../test/fixtures/cluster.ts";
import { overlayShop } from "../../../test/fixtures/overlay-shop.ts";
import { Fleet } from "./fleet.ts";
import { Offers } from "./plan.ts";
import type { ProxyReport } from "./proxy.ts";

const RUNS: ProxyReport = { version: "3.0", problem: null, refused: [] };
const FAILS: ProxyReport = { version: null, problem: { message: "No", hint: "" }, refused: [] };
const SETTINGS: IngressSettings = {
  isEnabled: true,
  constraints: [],
  httpPort: 80,
  httpsPort: 443,
  loadBalancers: [],
  authority: { kind: "internal" },
};

/** The nodes `a` and `b` give these answers. Null means that the question fails. */
function fleetOf(answers: Record<string, ProxyReport | null>, first = SETTINGS) {
  const cluster = overlayShop();
  cluster.put("site", serviceSpec("web", { routes: [{ domain: "a.test", path: "/", port: 80 }] }));
  const world = {
    settings: first as IngressSettings | null,
    asked: [] as string[],
    reports: [] as Map<string, ProxyReport>[],
  };
  const records = {
    settings: () => world.settings,
    failover: () => null,
    all: () => new Map(),
    get: () => null,
    open: () => new Uint8Array(),
  };
  const fleet = new Fleet({
    state: () => cluster.state,
    records,
    offers: new Offers(() => cluster.state, records),
    onConfirmed: () => {},
    ask: {
      all: () => Promise.resolve(world.reports.shift() ?? new Map()),
      one: ({ name }) => {
        world.asked.push(name);
        const answer = answers[name];
        return answer ? Promise.resolve(answer) : Promise.reject(new Error("lost"));
      },
    },
  });
  /** Returns the nodes that are asked after this time. */
  const tell = async (laterMs = 0) => {
    fleet.tell(performance.now() + laterMs);
    await turn();
    return world.asked.splice(0);
  };
  return { fleet, world, tell, cluster };
}

test("a node is told once of each plan", async () => {
  const { fleet, world, tell } = fleetOf({ a: RUNS, b: RUNS });
  expect(fleet.whyUnready("a.test")).not.toBeNull();
  expect([await tell(), await tell(60_000)]).toEqual([["a", "b"], []]);
  expect(fleet.whyUnready("a.test")).toBeNull();
  expect(fleet.whyUnready("b.test")).not.toBeNull();
  world.settings = { ...SETTINGS, isEnabled: false };
  expect([await tell(), await tell(60_000)]).toEqual([["a", "b"], []]);
});

test("equal settings make a failed proxy try again at once", async () => {
  const answers = { a: FAILS, b: FAILS };
  const { fleet, tell, cluster } = fleetOf(answers);
  cluster.admit("a", "b");
  await tell();
  cluster.apply({ kind: "config-put", name: INGRESS_SETTINGS, data: "e30", ifVersion: null });
  expect(fleet.whyUnready("a.test")).not.toBeNull();
  answers.a = RUNS;
  expect(await tell()).toEqual(["a", "b"]);
  expect(fleet.whyUnready("a.test")).toBeNull();
});

test("orders begin when a proxy has recovered, although nobody looks", async () => {
  const answers = { a: FAILS, b: FAILS };
  const { fleet, tell } = fleetOf(answers);
  await tell();
  answers.a = RUNS;
  await tell(60_000);
  expect(fleet.whyUnready("a.test")).toBeNull();
});

test("a node that confirms nothing holds up no order, and is told again", async () => {
  const answers: Record<string, ProxyReport | null> = { a: RUNS, b: RUNS };
  const { fleet, world, tell } = fleetOf(answers);
  await tell();
  answers["b"] = null;
  world.settings = { ...SETTINGS, httpPort: 81 };
  await tell();
  expect(fleet.whyUnready("a.test")).toBeNull();
  world.settings = SETTINGS;
  expect(await tell()).toEqual(["a", "b"]);
});

test("a cluster that has never had an ingress asks no node", async () => {
  const { fleet, world } = fleetOf({});
  world.settings = null;
  expect((await fleet.survey()).proxies.map(({ state }) => state)).toEqual(["off", "off"]);
  expect(world.asked).toEqual([]);
});

test("a new manager reports no proxy as starting or silent because of one lost answer", async () => {
  const answers: Record<string, ProxyReport | null> = { a: null, b: RUNS };
  const { fleet, world, tell } = fleetOf(answers);
  await tell();
  answers["a"] = RUNS;
  world.reports = [new Map(), new Map(["a", "b"].map((name) => [idOf(name), RUNS]))];
  expect((await fleet.survey()).proxies.map(({ state }) => state)).toEqual(["serving", "serving"]);
});

test("a worker counts only if the settings name it", async () => {
  const answers = { requests: 9, errors: 9 };
  const tallies: ProxyReport["tallies"] = [["id", { canary: answers, old: answers }]];
  const { fleet, world, tell, cluster } = fleetOf({ a: RUNS, b: { ...RUNS, tallies } });
  const look = async () => {
    await tell();
    world.reports.push(
      new Map(Object.entries({ [idOf("a")]: RUNS, [idOf("b")]: { ...RUNS, tallies } })),
    );
    const facts = await fleet.survey();
    return [facts.proxies.map(({ state }) => state), facts.tallies?.length];
  };
  cluster.demote("b");
  expect(await look()).toEqual([["serving", "off"], 0]);
  world.settings = { ...SETTINGS, workers: [idOf("b")] };
  expect(await look()).toEqual([["serving", "serving"], 1]);
});
