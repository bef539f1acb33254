import { expect, test } from "vitest";
import { bridgeFits } from "./bridges.ts";

test("a bridge is replaced for another subnet, and once after an upgrade to Docker 28", () => {
  const Subnet = "10.193.0.0/23";
  const IPAM = { Driver: "default", Config: [{ Subnet }] };
  const Options = { "com.docker.network.bridge.gateway_mode_ipv4": "nat-unprotected" };
  expect(bridgeFits({ IPAM }, Subnet, "1.47")).toBe(true);
  expect(bridgeFits({ IPAM }, Subnet, "1.48")).toBe(false);
  expect(bridgeFits({ IPAM, Options }, Subnet, "1.48")).toBe(true);
  expect(bridgeFits({ IPAM, Options }, "10.193.2.0/23", "1.48")).toBe(false);
});
