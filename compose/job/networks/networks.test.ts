import { expect, test } from "vitest";
import { parseText, warningsOf } from "../../../test/fixtures/compose.ts";
import type { ServiceSpec } from "../../../state/spec.ts";

/** Reads a file, which must be valid, and returns its service `web`. */
function webIn(file: object): ServiceSpec {
  const outcome = parseText(JSON.stringify(file));
  if (outcome.kind === "invalid") throw new Error(JSON.stringify(outcome.problems));
  const web = outcome.spec.services.find(({ name }) => name === "web");
  if (web === undefined) throw new Error("no service");
  return web;
}

test.each([
  [undefined, undefined],
  [["default"], {}],
  [{ default: null }, { default: { driver: "overlay", attachable: false } }],
  [[], { other: { external: true } }],
])("a service with only the usual default network stores nothing: %j with %j", (own, top) => {
  const web = webIn({ services: { web: { image: "a", networks: own } }, networks: top });
  expect(web).not.toHaveProperty("networks");
});

test.each<readonly [networks: unknown, top: object, expected: readonly object[]]>([
  // The default network has settings.
  [
    null,
    { default: { name: "proxy", external: true } },
    [{ name: "default", engineName: "proxy", isExternal: true }],
  ],
  [["front"], { front: null }, [{ name: "front" }]],
  [["front", "front"], { front: { external: "true" } }, [{ engineName: "front" }]],
  [["front"], { front: { external: { name: "x" } } }, [{ engineName: "x", isExternal: true }]],
  // The highest priority comes first.
  [
    { b: { priority: 5 }, a: null, c: { priority: 10 } },
    { a: {}, b: {}, c: {} },
    [{ name: "c" }, { name: "b" }, { name: "a" }],
  ],
  [
    {
      back: {
        aliases: ["x", "y"],
        ipv4_address: "10.5.0.5",
        ipv6_address: "fd00::5",
        link_local_ips: ["169.254.8.8"],
        mac_address: "02:42:ac:11:65:43",
        gw_priority: 1,
        interface_name: "eth7",
        driver_opts: { a: 1 },
      },
    },
    {
      back: {
        driver: "macvlan",
        driver_opts: { parent: "eth0" },
        internal: true,
        attachable: "true",
        enable_ipv4: true,
        enable_ipv6: false,
        labels: ["a=b"],
        ipam: {
          driver: "default",
          options: { o: "p" },
          config: [
            {
              subnet: "10.5.0.0/16",
              ip_range: "10.5.1.0/24",
              gateway: "10.5.0.1",
              aux_addresses: { h: "10.5.0.2" },
            },
          ],
        },
      },
    },
    [
      {
        name: "back",
        driver: "macvlan",
        driverOptions: { parent: "eth0" },
        isInternal: true,
        isAttachable: true,
        hasIpv4: true,
        hasIpv6: false,
        labels: { a: "b" },
        ipam: {
          options: { o: "p" },
          pools: [
            {
              subnet: "10.5.0.0/16",
              ipRange: "10.5.1.0/24",
              gateway: "10.5.0.1",
              reserved: { h: "10.5.0.2" },
            },
          ],
        },
        aliases: ["x", "y"],
        ipv4Address: "10.5.0.5",
        ipv6Address: "fd00::5",
        linkLocalAddresses: ["169.254.8.8"],
        macAddress: "02:42:ac:11:65:43",
        gatewayPriority: 1,
        endpointOptions: { a: "1", "com.docker.network.endpoint.ifname": "eth7" },
      },
    ],
  ],
])("reads the networks %j with %j", (own, top, expected) => {
  const web = webIn({ services: { web: { image: "a", networks: own } }, networks: top });
  expect(web.networks).toMatchObject(expected);
  expect(web.networks).toHaveLength(expected.length);
});

test("the engine's own networks are modes of the container", () => {
  const networks = { outside: { external: true, name: "host" } };
  const web = webIn({ services: { web: { image: "a", networks: ["outside"] } }, networks });
  expect(web.options).toEqual({ networkMode: "host" });
  expect(web).not.toHaveProperty("networks");
});

test("a link gives the other service a name, and lets this one start after it", () => {
  const services = {
    api: { image: "a", links: ["web", "web:backend"] },
    job: { image: "a", links: ["web:backend"], depends_on: ["web"] },
    web: { image: "a" },
  };
  expect(webIn({ services }).networks).toEqual([{ name: "default", aliases: ["backend"] }]);
  const outcome = parseText(JSON.stringify({ services }));
  const api = outcome.kind === "parsed" ? outcome.spec.services[0] : undefined;
  expect(api?.dependsOn).toMatchObject([{ service: "web", condition: "started" }]);
});

test("warnings name what has no effect", () => {
  const file = {
    services: { web: { command: "a", networks: ["n"] }, db: { image: "a", networks: ["n"] } },
    networks: { n: { external: true, driver: "overlay" } },
  };
  expect(warningsOf(JSON.stringify(file))).toEqual([
    expect.stringContaining("a process joins no network"),
    expect.stringContaining("driver is ignored, because the network must exist already"),
  ]);
});
