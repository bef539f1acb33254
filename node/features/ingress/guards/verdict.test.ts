import { expect, test } from "vitest";
import type { ProxyView } from "../../../../contract/ingress.ts";
import { present } from "../../../../lib/assert.ts";
import { type Route, routeName } from "../../../../state/ingress/routes.ts";
import { idOf, jobPut, serviceSpec } from "../../../../test/fixtures/cluster.ts";
import { BCRYPT, PASSWORD } from "../../../../test/fixtures/guards.ts";
import { OVERLAY_ON } from "../../../../test/fixtures/overlay-facts.ts";
import { RollingCluster } from "../../../../test/fixtures/rolling-cluster.ts";
import { serviceRows } from "../../../core/overlay/state-rows.ts";
import { Offers } from "../plan.ts";
import { appliedOf } from "./applied.ts";
import { guardOffer, secretId } from "./offer.ts";
import { optionsVerdict } from "./verdict.ts";

const OPEN = { domain: "a.test", path: "/", port: 80 };
const ALLOW = { ...OPEN, allow: ["10.0.0.0/8"] };
const LOCKED = { ...OPEN, password: PASSWORD };

class Site extends RollingCluster {
  constructor(route: Route) {
    super({ routes: [route] }, { overlay: OVERLAY_ON });
    this.run(20);
  }

  setSecret(text: string, name: string = PASSWORD.name): void {
    const data = Buffer.from(text).toString("base64url");
    this.apply({ kind: "secret-put", name, data, ifVersion: null });
  }

  get offer() {
    return guardOffer(this.state, (_key, data) => Buffer.from(data, "base64url"));
  }

  get route(): Route {
    return present(serviceRows(this.state.jobs.get("j"), this.state)[0]?.routes?.[0], "it runs");
  }

  /** What a proxy reports that has the present rows and plan. */
  get applied(): ReadonlyMap<string, string> {
    return new Map(appliedOf([{ job: "j", route: this.route }], this.offer?.guards));
  }

  verdict(has: Site["applied"] | null, proxy: Partial<ProxyView> = {}): string {
    const usual = {
      node: idOf("c"),
      name: "c",
      state: "serving",
      version: "3",
      problem: null,
    } as const;
    const applied = new Map(has === null ? [] : [[idOf("c"), has]]);
    const facts = { proxies: [{ ...usual, ...proxy }], offer: { guarding: this.offer }, applied };
    const verdict = optionsVerdict(this.state, facts, "j", this.route);
    return verdict === null ? "applied" : `${verdict.state} ${verdict.problem?.code}`;
  }
}

test("a route waits until each proxy has its guard and the newest version of its secret", () => {
  const site = new Site(OPEN);
  site.setSecret("a:b");
  const open = site.applied;
  site.update("v1", { routes: [LOCKED] });
  const first = site.applied;
  expect([site.verdict(open), site.verdict(first)]).toEqual(["waiting proxy-starting", "applied"]);
  const problem = { code: "proxy-failing", message: "", hint: "" } as const;
  expect(site.verdict(open, { state: "failing", problem })).toBe("failing route-unconfirmed");
  expect(site.verdict(null, { state: "failing", problem })).toBe("applied");
  site.setSecret("a:c");
  expect(site.verdict(first)).toBe("waiting proxy-starting");
  site.setSecret("a");
  expect(site.verdict(site.applied)).toBe("failing route-closed");
});

test("a node that is down fails only the guards that it may have missed", () => {
  const site = new Site(ALLOW);
  const [before, silent] = [site.applied, { state: "unknown" } as const];
  expect(site.verdict(null, silent)).toBe("waiting proxy-starting");
  site.liveness("c", "down");
  site.run(20);
  site.update("v2");
  expect([site.verdict(before, silent), site.verdict(null, silent)]).toEqual([
    "applied",
    "applied",
  ]);
  for (const route of [
    { ...ALLOW, allow: ["::1"] },
    { ...ALLOW, path: "/admin" },
  ]) {
    site.update("v2", { routes: [route] });
    for (const has of [before, null])
      expect(site.verdict(has, silent)).toBe("failing route-unconfirmed");
  }
  site.update("v2", { routes: [{ ...ALLOW, domain: "new.test" }] });
  expect(site.verdict(null, silent)).toBe("applied");
});

test.each([
  { from: ALLOW, to: OPEN, image: "v2", end: OPEN },
  { from: ALLOW, to: OPEN, image: "dies", end: ALLOW },
  { from: OPEN, to: ALLOW, image: "dies", end: ALLOW },
])("a guard lasts as long as a task that came with it: %j", ({ from, to, image, end }) => {
  const site = new Site(from);
  site.update(image, { routes: [to] });
  for (let second = 0; second < 60; second++) {
    const relies = site
      .live("j")
      .some((task) => task.desired === "running" && task.spec.routes?.[0]?.allow);
    expect(relies && site.route.allow === undefined).toBe(false);
    site.run(1);
  }
  expect(site.route).toEqual(end);
});

test("a stopped service keeps its guard in the plan, and its secret", () => {
  const site = new Site(OPEN);
  expect(site.apply(jobPut("j", serviceSpec("web", { routes: [LOCKED] })))).toMatchObject({
    fault: { code: "not-found" },
  });
  site.setSecret("a:b");
  site.update("v1", { routes: [LOCKED] });
  site.apply({ kind: "job-stop", job: "j", service: null });
  expect(site.offer?.guards.routes.map(routeName)).toEqual(["a.test"]);
  expect(site.apply({ kind: "secret-remove", name: PASSWORD.name, ifVersion: null })).toMatchObject(
    {
      fault: { code: "conflict" },
    },
  );
});

test("a new content of the job's own secret restarts nothing, and gives other digests", () => {
  const site = new Site(OPEN);
  const routes = [{ ...OPEN, password: { ...PASSWORD, external: false } }];
  const seen = ["a:b", "a:c"].map((text) => {
    const contents = [
      { kind: "secret", name: "logins", data: Buffer.from(text).toString("base64url") },
    ] as const;
    site.apply({
      ...jobPut("j", serviceSpec("web", { replicas: 3, image: "v1", routes })),
      contents,
    });
    site.run(20);
    return { ids: site.ids, digests: site.offer?.guards.secrets[0]?.digests };
  });
  expect(seen[0]?.ids).toEqual(seen[1]?.ids);
  expect(new Set(seen.flatMap(({ digests }) => digests)).size).toBe(2);
});

test.each([ALLOW, LOCKED])("an update to %j keeps the other guard until it is done", (to) => {
  const site = new Site(OPEN);
  site.setSecret("a:b");
  const guards = () => [site.route.allow, site.route.password].filter(Boolean).length;
  site.update("v1", { routes: [{ ...ALLOW, ...LOCKED }] });
  site.run(20);
  site.update("v2", { routes: [to] });
  site.run(1);
  expect([site.images, guards()]).toEqual([expect.stringContaining("v1"), 2]);
  site.run(60);
  expect([site.images, guards()]).toEqual(["v2 v2 v2", 1]);
});

test("a guarded domain that an update removes stays away from a wildcard until it is done", () => {
  const site = new Site(ALLOW);
  const records = {
    all: () => new Map(),
    get: () => null,
    settings: () => null,
    open: () => Buffer.of(),
  };
  const domains = () => [...new Offers(() => site.state, records).present().domains.keys()];
  site.update("v2", { routes: [{ ...OPEN, domain: "*.test" }] });
  site.run(1);
  expect(domains()).toEqual(["*.test", "a.test"]);
  site.run(60);
  expect(domains()).toEqual(["*.test"]);
});

test.each([
  ["*.x.test", ["admin.x.test", "*.x.test"], "failing route-unconfirmed"],
  ["*.x.test", ["a.admin.x.test"], "applied"],
  ["admin.x.test", ["*.x.test"], "failing route-unconfirmed"],
  ["admin.x.test", ["*.x.test", "admin.x.test"], "applied"],
])("a down node has %s, and the first of %j gets a guard: %s", (old, domains, verdict) => {
  const site = new Site({ ...OPEN, domain: old });
  site.liveness("c", "down");
  site.run(20);
  const routes = domains.map((domain, i) => ({ ...(i === 0 ? ALLOW : OPEN), domain }));
  site.update("v1", { routes });
  expect(site.verdict(null, { state: "unknown" })).toBe(verdict);
});

test("beyond the cluster's budget for bcrypt, only the newest secrets are unusable", () => {
  const site = new Site(OPEN);
  const slow = Array.from({ length: 20 }, (_, i) => `u${i}:${BCRYPT}`).join("\n");
  for (const name of ["d", "c", "b", "a"]) site.setSecret(slow, name);
  site.setSecret("a:b", "plain");
  const passwords = ["a", "b", "c", "d", "plain"].map((name) => ({ ...PASSWORD, name }));
  const routes = passwords.map((password) => ({ ...OPEN, path: `/${password.name}`, password }));
  site.update("v1", { routes });
  expect(site.offer?.guards.secrets.map(({ id }) => id).toSorted()).toEqual(
    passwords
      .slice(1)
      .map((password) => secretId("j", password))
      .toSorted(),
  );
  expect(site.verdict(site.applied)).toBe("failing route-closed");
  site.setSecret("a:b", "d");
  expect(site.verdict(site.applied)).toBe("applied");
});
