import { expect, test } from "vitest";
import { serviceSpec, TestCluster } from "../../../test/fixtures/cluster.ts";
import { overlappingJobs } from "../../core/views/ingress/routes.ts";
import type { Cluster } from "../call.ts";
import { wildcardWarnings } from "./wildcard-warnings.ts";

function job(name: string, ...domains: readonly string[]) {
  return { name, services: [{ name: "web", routes: domains.map((domain) => ({ domain })) }] };
}

async function warned(wanted: ReturnType<typeof job>, ...jobs: (typeof wanted)[]): Promise<string> {
  const spec = jobs.find(({ name }) => name === wanted.name);
  const cluster = new TestCluster();
  cluster.admit("a");
  for (const { name, services } of jobs) {
    const routes = services.flatMap((web) =>
      web.routes.map(({ domain }) => ({ domain, path: "/", port: 80 })),
    );
    cluster.put(name, serviceSpec("web", { routes }));
  }
  const read: Cluster["read"] = (query) => {
    const isNear = query.kind === "overlapping-jobs";
    const body = isNear ? overlappingJobs(cluster.state, query.domains) : { spec };
    return Promise.resolve({ body, headers: {} });
  };
  return (await wildcardWarnings(wanted, { read })).map(({ message }) => message).join("\n");
}

const [ANY, SHOP] = [job("any", "*.a.test"), job("shop", "shop.a.test")];

test("a job learns that it takes a domain from a wildcard, or that its wildcard lacks one", async () => {
  expect(await warned(SHOP, ANY)).toBe("shop.a.test no longer goes to any.web, which has *.a.test");
  expect(await warned(ANY, SHOP)).toBe("*.a.test gets no requests for shop.a.test (shop.web)");
});

test("there is no warning if no request changes its job", async () => {
  expect(await warned(SHOP, ANY, SHOP)).toBe("");
  expect(await warned(job("api", "shop.a.test"), ANY, SHOP)).toBe("");
  expect(await warned(job("any", "*.a.test", "b.a.test"), ANY)).toBe("");
  expect(await warned(job("deep", "a.test", "c.b.a.test", "*.b.a.test"), ANY)).toBe("");
});
