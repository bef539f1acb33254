import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { Route } from "../../ingress/routes.ts";
import { present } from "../../../lib/assert.ts";
import { jobPut, jobSpec, serviceSpec, type TestCluster } from "../../../test/fixtures/cluster.ts";
import { clusterOf } from "../../../test/fixtures/node-names.ts";
import { OVERLAY_ON } from "../../../test/fixtures/overlay-facts.ts";
import type { Command } from "../../command.ts";
import { routeName, routesOfJob } from "../../ingress/routes.ts";
import type { ServiceSpec } from "../../spec.ts";

/** A service with routes such as `a` or `a/api`. */
function routed(name: string, ...addresses: readonly string[]): ServiceSpec {
  const routes = addresses.map((address) => {
    const [domain = "", path = ""] = address.split("/");
    return { domain, path: `/${path}`, port: 80 };
  });
  return serviceSpec(name, routes.length === 0 ? {} : { routes });
}

function routesOf({ state }: TestCluster, job: string): readonly string[] | undefined {
  return state.jobs.get(job)?.spec.services[0]?.routes?.map(routeName);
}

test("a route belongs to one running service, and a stop frees it", () => {
  const cluster = clusterOf("n");
  cluster.put("old", routed("web", "a"));
  expect(cluster.put("new", routed("web", "b", "a"))).toMatchObject({
    fault: {
      code: "conflict",
      message: "new.web cannot have a, because it already goes to old.web",
      hint: expect.stringContaining("`orch stop old.web`"),
    },
  });
  expect(cluster.put("new", routed("web", "a/api")).kind).toBe("done");
  cluster.apply({ kind: "job-stop", job: "old", service: "web" });
  expect(cluster.put("new", routed("web", "a")).kind).toBe("done");
  expect(cluster.apply({ kind: "job-start", job: "old", service: null })).toMatchObject({
    fault: { code: "conflict", details: { holder: "new.web" } },
  });
});

test("a change of routes restarts nothing, not even a service that depends on it", () => {
  const cluster = clusterOf("n");
  const wait = { service: "web", condition: "started", isRequired: true, restarts: true } as const;
  const other = serviceSpec("other", { dependsOn: [wait] });
  const ids = [[], ["a"], ["b", "c/api"], []].map((addresses) => {
    cluster.put("j", routed("web", ...addresses), other);
    cluster.settle();
    return cluster.live("j").map(({ id }) => id);
  });
  expect(new Set(ids.flat()).size).toBe(2);
});

test.each([
  { isTaken: false, routes: ["a"] },
  { isTaken: true, routes: ["b"] },
])("a failed update is rolled back (its old route is taken: $isTaken)", ({ isTaken, routes }) => {
  const cluster = clusterOf("n");
  cluster.put("j", routed("web", "a"));
  cluster.settle();
  cluster.put("j", { ...routed("web", "b"), image: "broken" });
  cluster.pass();
  if (isTaken) cluster.put("k", routed("web", "a"));
  const task = cluster.live("j").find(({ spec }) => spec.image === "broken");
  cluster.report(present(task, "the update has begun"), "failed", { exitCode: 1 });
  cluster.settle();
  expect(cluster.state.jobs.get("j")?.rollouts).toMatchObject([
    { kind: "rollback", state: "done" },
  ]);
  expect(routesOf(cluster, "j")).toEqual(routes);
});

test("redirects that would form a loop are refused, also across jobs", () => {
  const cluster = clusterOf("n");
  const put = (job: string, domain: string, path: string, redirect: string) =>
    cluster.put(job, serviceSpec("web", { routes: [{ domain, path, port: 80, redirect }] }));
  expect(put("one", "a", "/x", "b").kind).toBe("done");
  expect(put("two", "b", "/y", "a").kind).toBe("done");
  expect(put("two", "b", "/", "a")).toMatchObject({
    fault: { message: "The redirects would form a loop: a/x > b > a/x" },
  });
  expect(put("two", "*.c.test", "/", "www.c.test").kind).toBe("refused");
});

const GUARD = { allow: ["10.0.0.0/8"] };
const V1 = { path: "/v1", stripsPrefix: true } as const;
const ADMIN = { path: "/admin", ...GUARD };

test.each<[string, ...Partial<Route>[]]>([
  ["refused", V1, ADMIN],
  ["refused", V1, GUARD],
  ["refused", { ...V1, allow: ["::1"] }, ADMIN],
  ["refused", V1, { ...ADMIN, stripsPrefix: true }],
  ["done", { ...V1, ...GUARD }, ADMIN],
  ["done", { ...V1, ...GUARD }, {}],
  ["done", V1, { ...ADMIN, port: 81 }],
  ["done", V1, { ...ADMIN, redirect: "b" }],
])("a stripped prefix must not lead around a guard: %s for %j and %j", (kind, ...parts) => {
  const routes = parts.map((part) => ({ domain: "a", path: "/", port: 80, ...part }));
  expect(clusterOf("n").put("j", serviceSpec("web", { routes })).kind).toBe(kind);
});

test("a one-off command does not get the routes of its service", () => {
  const cluster = clusterOf("n");
  cluster.put("j", routed("web", "a"));
  const wish = {
    entrypoint: null,
    command: null,
    environment: {},
    workingDir: null,
    user: null,
    hasTerminal: false,
  };
  const command = { kind: "one-off-create", name: "once", job: "j", service: "web", wish } as const;
  expect(cluster.apply(command).kind).toBe("done");
  expect(routesOf(cluster, "once")).toBeUndefined();
});

const anyStep = fc.record({
  verb: fc.nat(8),
  job: fc.constantFrom("j", "k"),
  name: fc.constantFrom("web", "api"),
  first: fc.subarray(["a", "a/api", "b"], { maxLength: 2 }),
  second: fc.subarray(["a", "a/api", "b"], { maxLength: 1 }),
});

test("no order of commands gives one route to two running services", async () => {
  const steps = fc.array(anyStep, { minLength: 20, maxLength: 40 });
  await fc.assert(
    fc.property(fc.boolean(), steps, (hasOverlay, all) => {
      const cluster = clusterOf();
      cluster.admitWith("n", { ...(hasOverlay && { overlay: OVERLAY_ON }) });
      for (const { verb, job, name, first, second } of all) {
        const services = [routed("web", ...first), routed("api", ...second)];
        const ifIndex = cluster.state.serviceRecord(job, name)?.modifiedIndex ?? 0;
        const spec = jobSpec(job, ...services);
        const commands: readonly Command[] = [
          jobPut(job, ...services),
          { kind: "job-stop", job, service: name },
          { kind: "job-start", job, service: name },
          { kind: "job-start", job, service: null },
          { kind: "job-rollback", job, to: null, ifVersion: null },
          { kind: "job-remove", job, force: true },
          { kind: "job-restore", spec, version: 1, stopped: [name], origin: null },
          { kind: "service-put", job, service: routed(name, ...first), ifIndex },
          { kind: "service-rollback", job, service: name, ifIndex },
        ];
        cluster.apply(present(commands[verb], "the verb exists"));
        const running = [...cluster.state.jobs.values()].flatMap((each) => {
          const started = each.spec.services.filter((it) => !each.stopped.includes(it.name));
          return routesOfJob({ spec: { ...each.spec, services: started } });
        });
        expect(running).toEqual([...new Set(running)]);
      }
    }),
    { numRuns: 60, seed: 1 },
  );
});
