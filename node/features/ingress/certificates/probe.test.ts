import { expect, test } from "vitest";
import { explain } from "./probe.ts";
import type { Visit } from "./visit.ts";

const [NODE, OTHER, SIX] = ["192.0.2.1", "192.0.2.99", "2001:db8::1"];
const TARGET = { domain: "a.test", port: 80, nodeAddresses: new Set([NODE]) };

function said(found: Readonly<Record<string, Visit["outcome"]>>): string | undefined {
  const visits = Object.entries(found).map(([address, outcome]) => ({ address, outcome }));
  return explain(TARGET, visits).problem?.message;
}

test("a load balancer passes, and so does an address that only the manager cannot try", () => {
  expect(said({ [OTHER]: "proxy" })).toBeUndefined();
  expect(said({ [NODE]: "proxy", [SIX]: "no-route" })).toBeUndefined();
});

test("each fault is named with its address", () => {
  expect(said({})).toBe("The name a.test does not exist in DNS");
  expect(said({ [NODE]: "proxy", [OTHER]: "other" })).toContain(`no node: ${OTHER}, where another`);
  expect(said({ [SIX]: "no-route" })).toContain(`no node: ${SIX}, where nobody`);
  expect(said({ [NODE]: "proxy", [SIX]: "silent" })).toContain(`AAAA record for ${SIX}`);
  expect(said({ [NODE]: "refused" })).toBe(`Port 80 of the node at ${NODE} is closed`);
  expect(said({ [NODE]: "other" })).toContain("Another server, or a proxy that lacks");
});

test.for<[Omit<Visit, "address">, string]>([
  [{ outcome: "other", status: 403, isRelayed: true }, "with the status 403"],
  [{ outcome: "other", status: 526, movedTo: "https://a.test" }, "CDN that verifies"],
  [{ outcome: "refused", movedTo: "https://a.test" }, "to https://a.test, where nobody answers"],
])("what a server in front does is named: %j", ([visit, words]) => {
  const { problem } = explain(TARGET, [{ address: OTHER, ...visit }]);
  expect(`${problem?.message} ${problem?.hint}`).toContain(words);
  expect(problem?.message).not.toContain("no node");
});
