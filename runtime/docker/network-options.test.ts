import { expect, test } from "vitest";
import { taskId } from "../../state/ids.ts";
import { specOf } from "../../test/compliance/engine.ts";
import {
  endpointSettings,
  networkRefused,
  withEndpoints,
  withProxyNetwork,
} from "./network-options.ts";
import { refusal } from "./spec.ts";

const spec = specOf({ image: "a", commands: { forever: [] } }, taskId("1-0"));

test.each([
  "could not find an available, non-overlapping IPv4 address pool among the defaults to assign to the network",
  "all predefined address pools have been fully subnetted",
])("an engine without free addresses is explained: %s", (text) => {
  const { message, hint } = networkRefused("shop_default", text, spec);
  expect(message).toContain("has no addresses left for the network shop_default");
  expect(hint).toContain("default-address-pools");
});

test("a container has the names that Docker Compose and Swarm give it", () => {
  const db = { ...spec, job: "shop", service: "db", slot: "shop.db.2" };
  expect(endpointSettings(db, { name: "default" }).Aliases).toEqual(["db", "shop_db", "shop-db-2"]);
});

test("any other refusal has the engine's own words", () => {
  const text = "invalid subnet 10.5.0.1/16";
  expect(networkRefused("shop_back", text, spec).message).toContain(text);
});

test("the MAC address of a container is also that of its first endpoint", () => {
  const mac = { MacAddress: "02:42:ac:11:65:43" };
  const endpoints = ["a", "b"].map((network) => ({ network, settings: {} }));
  const { NetworkingConfig } = withEndpoints(mac, endpoints);
  expect(NetworkingConfig).toEqual({ EndpointsConfig: { a: mac, b: {} } });
});

test("a container on the engine's own bridge has its MAC address in an endpoint too", () => {
  const mac = { MacAddress: "02:42:ac:11:65:43" };
  const endpointsIn = (NetworkMode: string): unknown =>
    withEndpoints({ ...mac, HostConfig: { NetworkMode } }, []).NetworkingConfig;
  expect(endpointsIn("bridge")).toEqual({ EndpointsConfig: { bridge: mac } });
  expect(endpointsIn("default")).toEqual({ EndpointsConfig: { default: mac } });
  expect(endpointsIn("host")).toBeUndefined();
});

test.each([
  "Failed to Setup IP tables: Unable to enable SKIP DNAT rule",
  "iptables: No chain/target/match by that name.",
])("an engine without its chains must restart: %s", (text) => {
  for (const { hint } of [networkRefused("n", text, spec), refusal("start", text, spec.task)])
    expect(hint).toContain("Restart the engine");
});

const PROXY = { name: "edge", engineName: "proxy" };
test.each([
  [{ "traefik.enable": "true" }, [PROXY], "proxy"],
  [{ "traefik.docker.network": "own" }, [PROXY], "own"],
  [{ "traefik.swarm.network": "own" }, [PROXY], undefined],
  [{ "traefik.enable": "true" }, [PROXY, { name: "db", engineName: "db" }], undefined],
  [{ "traefik.enable": "true" }, [], undefined],
  [{ other: "true" }, [PROXY], undefined],
])(
  "Traefik is told a container's only network of the engine: %j in %j",
  (Labels, networks, name) => {
    expect(withProxyNetwork({ Labels }, networks).Labels?.["traefik.docker.network"]).toBe(name);
  },
);
