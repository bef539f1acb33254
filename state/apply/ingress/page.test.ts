import { expect, test } from "vitest";
import { idOf, serviceSpec, TestCluster } from "../../../test/fixtures/cluster.ts";
import { ENABLE_INGRESS, ROUTE } from "../../../test/fixtures/ingress.ts";
import { clusterOf } from "../../../test/fixtures/node-names.ts";
import type { CommandOf } from "../../command.ts";
import { settingsIn } from "../../ingress/proxies.ts";
import { INGRESS_PAGE, INGRESS_SETTINGS } from "../../names.ts";
import type { ServiceSpec } from "../../spec.ts";

function put(name: string, content: object): CommandOf<"config-put"> {
  const data = Buffer.from(JSON.stringify(content)).toString("base64url");
  return { kind: "config-put", name, data, ifVersion: null };
}

function at(domain: string, path = "/"): ServiceSpec {
  return serviceSpec("web", { routes: [{ ...ROUTE, domain, path }] });
}

const PUBLISH = put(INGRESS_PAGE, { domain: "orch.site.test" });
const UNPUBLISH = { kind: "config-remove", name: INGRESS_PAGE, ifVersion: null } as const;
const CONFLICT = { fault: { code: "conflict" } };

test("no service gets any path of the page's domain, until the page has gone", () => {
  const cluster = clusterOf("n");
  cluster.apply(PUBLISH);
  expect(cluster.put("j", at("orch.site.test", "/api"))).toMatchObject(CONFLICT);
  expect(cluster.put("all", at("*.site.test")).kind).toBe("done");
  cluster.apply(UNPUBLISH);
  expect(cluster.put("j", at("orch.site.test", "/api")).kind).toBe("done");
});

test("the page gets the domain of a service only while that is stopped, also from a backup", () => {
  const cluster = clusterOf("n");
  const restore = {
    kind: "config-restore",
    name: INGRESS_PAGE,
    data: PUBLISH.data,
    version: 1,
  } as const;
  cluster.put("j", at("orch.site.test", "/api"));
  for (const command of [PUBLISH, restore])
    expect(cluster.apply(command)).toMatchObject({ fault: { details: { holder: "j.web" } } });
  cluster.apply({ kind: "job-stop", job: "j", service: null });
  expect(cluster.apply(restore).kind).toBe("done");
  expect(cluster.apply({ kind: "job-start", job: "j", service: null })).toMatchObject(CONFLICT);
});

test("the page and a worker as a proxy exclude each other", () => {
  const cluster = clusterOf("n");
  const settings = { ...settingsIn(ENABLE_INGRESS.data), workers: [idOf("n")] };
  cluster.apply(put(INGRESS_SETTINGS, settings));
  expect(cluster.apply(PUBLISH)).toMatchObject(CONFLICT);
  cluster.apply(ENABLE_INGRESS);
  expect(cluster.apply(PUBLISH).kind).toBe("done");
  expect(cluster.apply(put(INGRESS_SETTINGS, settings))).toMatchObject(CONFLICT);
});

test("in an entry from below level 4, the config reserves no domain", () => {
  const cluster = new TestCluster(3);
  const outcomes = [cluster.apply(PUBLISH), cluster.put("j", at("orch.site.test"))];
  expect(outcomes.map(({ kind }) => kind)).toEqual(["done", "done"]);
});
