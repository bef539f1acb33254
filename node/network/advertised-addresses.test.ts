import { expect, test } from "vitest";
import { AdvertisedAddresses } from "./advertised-addresses.ts";

const NAMED = "/ip4/203.0.113.99/tcp/7400";
const PUBLIC = "/ip4/203.0.113.1/tcp/7400";

test("an advertised address is doubted once, when a member comes through another public one", () => {
  const advertised = new AdvertisedAddresses([NAMED]);
  expect(advertised.reached(PUBLIC, false)).toMatch(
    /at 203.0.113.99:7400, .* `orch node start --advertise 203.0.113.1:7400`/,
  );
  expect(advertised.reached(PUBLIC, false)).toBeNull();
});

test("an advertised address that a member has used is not doubted", () => {
  const advertised = new AdvertisedAddresses([NAMED]);
  expect([advertised.reached(NAMED, true), advertised.reached(PUBLIC, false)]).toEqual([
    null,
    null,
  ]);
});

test.each([
  ["nothing is advertised", [], false],
  ["a host name may stand for the address", ["/dns/node.example.org/tcp/7400"], false],
  ["a neighbour uses the machine's own address", [NAMED], true],
])("nothing is said if %s", (_, named, isOwn) => {
  expect(new AdvertisedAddresses(named).reached(PUBLIC, isOwn)).toBeNull();
});
