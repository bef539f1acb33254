import { expect, test } from "vitest";
import { serviceSpec } from "../../../test/fixtures/cluster.ts";
import {
  labelWarning,
  type ProxiedService,
  proxiedService,
  traefikConfiguration,
} from "./configuration.ts";

function service(key: string, short: Record<string, string>, address = "10.0.0.1"): ProxiedService {
  const labels = Object.fromEntries(
    Object.entries(short).map(([name, value]) => [`traefik.${name}`, value]),
  );
  return { key, labels, port: 81, addresses: [address] };
}

function build(...services: readonly ProxiedService[]): unknown {
  return traefikConfiguration(services, true).configuration;
}

const PLAIN = service("shop.web", { enable: "True" });

test("an enabled service gets a router, a rule and its tasks", () => {
  expect(build(PLAIN)).toEqual({
    http: {
      routers: { "shop-web": { rule: "Host(`shop-web`)", service: "shop-web" } },
      services: { "shop-web": { loadbalancer: { servers: [{ url: "http://10.0.0.1:81" }] } } },
    },
  });
  expect(build({ ...PLAIN, addresses: [] })).toHaveProperty(
    "http.services.shop-web.loadbalancer.servers",
    [],
  );
});

test("options have any case, names keep theirs, and switches merge with their sections", () => {
  const labels = {
    "HTTP.routers.Web.tls": "true",
    "http.routers.Web.TLS.domains[10].main": "b",
    "http.routers.Web.tls.domains[2].main": "a",
    "http.routers.Web.middlewares": "a@docker,b@file,c@swarm",
    "http.middlewares.a.plugin.geo.allowList[0]": "DE",
    "http.services.s.loadBalancer.server.scheme": "h2c",
  };
  expect(build(service("a.b", labels))).toMatchObject({
    http: {
      routers: {
        Web: {
          tls: { domains: [{ main: "a" }, { main: "b" }] },
          middlewares: "a@http,b@file,c@http",
          service: "s",
        },
      },
      middlewares: { a: { plugin: { geo: { allowList: ["DE"] } } } },
      services: { s: { loadbalancer: { servers: [{ url: "h2c://10.0.0.1:81" }] } } },
    },
  });
});

test.each(["tcp", "udp"])("a service for %s gets no route for HTTP", (protocol) => {
  const labels = {
    [`${protocol}.routers.r.entrypoints`]: "e",
    [`${protocol}.services.s.loadbalancer.server.port`]: "53",
  };
  expect(build(service("a.b", labels))).toEqual({
    [protocol]: {
      routers: { r: { entrypoints: "e", service: "s" } },
      services: { s: { loadbalancer: { servers: [{ address: "10.0.0.1:53" }] } } },
    },
  });
});

test.each([
  ["http.routers.r.rul", "x"],
  ["http.routers.r.constructor", "x"],
  ["http.routers.r.rule.x", "x"],
  ["http.routers.r", "x"],
  ["http.routers..rule", "x"],
  ["http.routers[0].rule", "x"],
  ["http.routers.r.rule", "\u007F"],
  ["http.routers.r.priority", "high"],
  ["http.routers.r.tls", "yes"],
  ["http.middlewares.m.ratelimit.period", "1d"],
  ["http.routers.shop-web.rule", "Host(`stolen`)"],
])("%s=%s costs only its own service", (key, value) => {
  expect(traefikConfiguration([PLAIN, service("a.bad", { [key]: value })], true)).toEqual({
    configuration: build(PLAIN),
    problems: [expect.stringContaining("does not get a.bad")],
  });
});

test("services that define one name alike share its requests", () => {
  const labels = {
    "http.routers.r.rule": "Host(`a`)",
    "http.services.s.loadbalancer.server.port": "1",
  };
  expect(build(service("a.blue", labels), service("a.green", labels, "10.0.0.2"))).toHaveProperty(
    "http.services.s.loadbalancer.servers.length",
    2,
  );
});

test("traefik.enable decides, and labels of the service win over those of its containers", () => {
  expect(build(service("a.b", { enable: "false" }))).toEqual({});
  expect(
    traefikConfiguration([service("a.b", { "http.routers.r.rule": "x" })], false).configuration,
  ).toEqual({});
  const labels = { "traefik.enable": "true" };
  const options = { labels: { "traefik.enable": "false", "traefik.docker.network": "n", a: "b" } };
  expect(proxiedService("a", serviceSpec("b", { labels, options }))?.labels).toEqual(labels);
});

test("a guessed port gives a warning", () => {
  expect(labelWarning(PLAIN)).toBeNull();
  expect(labelWarning({ ...PLAIN, port: null })).toContain("port 80");
});
