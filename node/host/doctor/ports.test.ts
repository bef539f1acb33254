import { expect, test } from "vitest";
import { readSettings } from "../../machine/settings/settings.ts";
import { openPorts } from "./ports.ts";

test.each([
  ["0.0.0.0:7443", [{ use: "api", protocol: "tcp", port: 7443 }]],
  ["127.0.0.1:7443", []],
  ["none", []],
])("the firewall must open --api-tls %s only if other machines use it", (address, expected) => {
  const settings = readSettings({ name: ["a"], "api-tls": [address] }, {}, null, false);
  const ports = openPorts({ settings, node: "runs", isAlone: true, served: [] });
  expect(ports.filter(({ use }) => use === "api")).toEqual(expected);
});
