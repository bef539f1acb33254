import { expect, test } from "vitest";
import { pageConditions } from "../../../conditions/ingress.ts";
import type { CertificateView, ProxyView } from "../../../contract/ingress.ts";
import { present } from "../../../lib/assert.ts";
import type { Route } from "../../../state/ingress/routes.ts";
import { idOf, serviceSpec } from "../../../test/fixtures/cluster.ts";
import { overlayShop } from "../../../test/fixtures/overlay-shop.ts";
import { shortageOf } from "./haproxy/process.ts";
import type { ProbeOutcome } from "./probes/request.ts";
import { type DomainFacts, domainViews, pageView, proxyView } from "./views.ts";

const DAY_MS = 86_400_000;
const PROBLEM = { message: "It is broken", hint: "" };
const OFFER = { thumbprint: null, domains: new Map([["shop.test", "abc"]]), pairs: new Map() };
const SETTINGS = {
  isEnabled: true,
  constraints: [],
  httpPort: 80,
  httpsPort: 8443,
  loadBalancers: [],
  authority: { kind: "internal" },
} as const;

function proxy(state: ProxyView["state"], problem: ProxyView["problem"] = null): ProxyView {
  return { node: "a", name: "a", state, version: null, problem };
}

function fleet(changes: Partial<DomainFacts["fleet"]>): Pick<DomainFacts, "fleet"> {
  const usual = { proxies: [proxy("serving")], offer: OFFER, offers: [OFFER], refused: new Map() };
  return { fleet: { ...usual, ...changes } };
}

function lasting(days: number, renewsAt: string | null): Pick<DomainFacts, "certificateOf"> {
  const expiresAt = new Date(days * DAY_MS).toISOString();
  const named = { name: "shop.test", names: [], issuer: "", serial: "" };
  return {
    certificateOf: (): CertificateView => ({ ...named, source: "own", expiresAt, renewsAt }),
  };
}

function probed(outcome: ProbeOutcome, isFailing = false, ports: number[] = []) {
  return { resultOf: () => ({ outcome, isFailing, ports }) };
}

function viewOf(changes: Partial<DomainFacts>, replicas = 2, more: Partial<Route> = {}) {
  const cluster = overlayShop();
  const routes = [{ domain: "shop.test", path: "/api", port: 80, ...more }];
  cluster.put("site", serviceSpec("web", { routes, replicas }));
  cluster.settle();
  for (const task of cluster.live("site")) cluster.report(task, "running", { attempts: 2 });
  return firstView(cluster.state, changes);
}

function firstView(state: DomainFacts["state"], changes: Partial<DomainFacts>) {
  const [view] = domainViews({
    state,
    settings: SETTINGS,
    nowMs: 0,
    ...probed("answered"),
    standing: () => ({ problem: null, nextAttemptAtMs: null }),
    ...fleet({}),
    ...lasting(90, null),
    ...changes,
  });
  return present(view, "there is a route");
}

test("a route that works has its address and its tasks", () => {
  const url = "https://shop.test:8443/api";
  expect(viewOf({})).toMatchObject({ url, state: "serving", problem: null, healthyTasks: 2 });
  expect(viewOf({}, 0)).toMatchObject({ state: "stopped", healthyTasks: 0 });
});

const NONE = { certificateOf: () => null };
const FAILED = { standing: () => ({ problem: PROBLEM, nextAttemptAtMs: 0 }) };

test.for<[string, Partial<DomainFacts>]>([
  ["off: The ingress is not enabled", { settings: null }],
  ["failing: No node has the labels", fleet({ proxies: [proxy("off")] })],
  ["failing: No proxy serves. On a: It is", fleet({ proxies: [proxy("failing", PROBLEM)] })],
  ["waiting: The proxies are starting", fleet({ proxies: [proxy("starting")] })],
  ["waiting: Its certificate is being ordered", NONE],
  ["waiting: Not all proxies", fleet({ offers: [OFFER, { ...OFFER, domains: new Map() }] })],
  ["failing: It is broken", { ...NONE, ...FAILED }],
  ["failing: No certificate", { ...NONE, settings: { ...SETTINGS, authority: { kind: "none" } } }],
  ["failing: HAProxy refuses", fleet({ refused: new Map([["abc", "a: bad key"]]) })],
  ["failing: The certificate expired on 1970-01-01. It is", { ...lasting(0, null), ...FAILED }],
  [
    "failing: The service does not listen on port 80. It listens on 81",
    probed("refused", true, [81]),
  ],
  ["waiting: The service has not answered", probed("silent")],
  ["waiting: The service does not listen on port 80 yet", probed("refused")],
  ["failing: The service does not speak plain HTTP/1.1", { ...NONE, ...probed("https", true) }],
  ["waiting: Its certificate is being ordered", lasting(0, null)],
  ["serving: It is broken", FAILED],
  ["serving: The certificate expires on 1970-01-14", lasting(13, null)],
  ["serving: undefined", lasting(13, "1970-01-09T00:00:00.000Z")],
])("%s", ([expected, changes]) => {
  const { state, problem } = viewOf(changes);
  expect(`${state}: ${problem?.message}`).toContain(expected);
});

test("a route with plain HTTP needs its port and no certificate", () => {
  const plain = { hasPlainHttp: true } as const;
  const url = "http://shop.test/api";
  expect(viewOf({ ...NONE, ...FAILED }, 2, plain)).toMatchObject({ url, state: "serving" });
  const unknown = fleet({ offers: [{ ...OFFER, domains: new Map() }] });
  expect(viewOf(unknown, 2, plain).state).toBe("waiting");
  const blocked = fleet({ proxies: [proxy("serving", { ...PROBLEM, code: "port-blocked" })] });
  expect([viewOf(blocked).state, viewOf(blocked, 2, plain).state]).toEqual(["serving", "failing"]);
});

test("a redirect fails once another job's change has made it loop", () => {
  const cluster = overlayShop();
  const www = { domain: "www.x.test", path: "/", port: 80 };
  const wildcard = { ...www, domain: "*.x.test", redirect: www.domain };
  cluster.put("www", serviceSpec("web", { routes: [www] }));
  cluster.put("rest", serviceSpec("web", { routes: [wildcard] }));
  const view = () => firstView(cluster.state, fleet({ offers: [] }));
  cluster.apply({ kind: "job-stop", job: "www", service: null });
  expect(view()).toMatchObject({ domain: "*.x.test", state: "serving" });
  cluster.put("www", serviceSpec("web"));
  expect(view()).toMatchObject({ state: "failing", problem: { code: "route-loop" } });
});

test("the unit's limit of files is not blamed if the whole machine has a low one", () => {
  expect(shortageOf({ maxConnections: 3_333 }, 20_000)?.hint).toContain("only 20000 files");
  expect(shortageOf({ maxConnections: 3_333 }, 524_288)?.hint).toContain("LimitNOFILE=120000");
});

const RUNS = { version: "3.0", problem: null, refused: [] };

test.for([
  ["serving", {}],
  ["starting", { isSettled: false }],
  ["starting", { isWanted: false, isSettled: false }],
  ["off", { isWanted: false }],
  ["unknown", { report: null }],
  ["failing", { report: { ...RUNS, problem: PROBLEM } }],
] as const)("a proxy is %s with %j", ([state, changes]) => {
  const cluster = overlayShop();
  const node = present(cluster.state.nodes.get(idOf("a")), "it is a member");
  const facts = { isWanted: true, isSettled: true, report: RUNS, ...changes };
  expect(proxyView(cluster.state, node, facts).state).toBe(state);
});

test.for([
  [20_000, undefined],
  [1_638, expect.stringContaining("only 1,638 connections instead of 20,000")],
] as const)("a proxy for %i connections serves, and says if that is few", ([count, message]) => {
  const { state } = overlayShop();
  const node = present(state.nodes.get(idOf("a")), "it is a member");
  const shortage = shortageOf({ maxConnections: count });
  const report = { ...RUNS, ...(shortage && { shortage }) };
  const view = proxyView(state, node, { isWanted: true, isSettled: true, report });
  expect([view.state, view.problem?.message]).toEqual(["serving", message]);
});

const LISTENS = { domain: "shop.test", isServing: true, problem: null };
const ENDED = { ...LISTENS, isServing: false, problem: "SIGKILL" };

test.each([
  [true, LISTENS, "serving", []],
  [true, null, "waiting", ["progress proxy-starting"]],
  [true, { ...LISTENS, domain: "earlier.test" }, "waiting", ["progress proxy-starting"]],
  [true, ENDED, "failing", ["warning page-failing"]],
  [false, LISTENS, "stopped", []],
  [false, null, undefined, []],
])("a page (published: %s) whose server says %j is %s", (isPublished, report, state, found) => {
  const offer = { ...OFFER, ...(isPublished && { page: { domain: "shop.test", key: "" } }) };
  const view = pageView({
    state: overlayShop().state,
    settings: SETTINGS,
    nowMs: 0,
    ...probed("answered"),
    standing: () => ({ problem: null, nextAttemptAtMs: null }),
    ...fleet({ offer, pages: new Map(report ? [["a", report]] : []) }),
    certificateOf: lasting(90, null).certificateOf,
  });
  const conditions = pageConditions(view).map(({ severity, code }) => `${severity} ${code}`);
  expect([view?.state, conditions]).toEqual([state, found]);
});
