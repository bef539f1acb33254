import { expect, test } from "vitest";
import { ignoredOptions, lowestMtu } from "./network-options.ts";

const MTU = "com.docker.network.driver.mtu";
const ICC = "com.docker.network.bridge.enable_icc";

test.for([
  [["1450", "1300"], 1_300],
  [["1500"], null],
  [["9000", "small", "12", ""], null],
  [[], null],
] as const)("in networks with the MTUs %j, a task has %s", ([values, mtu]) => {
  expect(lowestMtu(values.map((value) => ({ name: "n", driverOptions: { [MTU]: value } })))).toBe(
    mtu,
  );
});

test.for([
  [{ driverOptions: { [MTU]: "1400", encrypted: "", [ICC]: "true" } }, []],
  [{ driverOptions: { [MTU]: "9000", [ICC]: "false" } }, [`${MTU}=9000`, `${ICC}=false`]],
  [{ driverOptions: { constructor: "x" } }, ["constructor=x"]],
  [{ endpointOptions: { a: "b" }, gatewayPriority: 1 }, ["a=b", "gw_priority=1"]],
  [{ driverOptions: { parent: "eth0" }, driver: "macvlan" }, []],
] as const)("of %j, the overlay ignores %j", ([settings, ignored]) => {
  expect(ignoredOptions({ name: "n", ...settings })).toEqual(ignored);
});
