import { expect, test } from "vitest";
import { chooseRange, parseProcRoutes, parseRoutes } from "./range.ts";

test.each([
  [[], "10.192.0.0/11"],
  [["0.0.0.0/1", "128.0.0.0/1"], "10.192.0.0/11"],
  [["10.0.0.0/24"], "10.192.0.0/11"],
  [["10.128.0.0/20"], "10.64.0.0/11"],
  [["10.200.3.4/32", "10.64.0.0/16"], "10.96.0.0/11"],
  [["10.200.3.4/32", "10.0.0.0/9", "172.16.0.0/12", "192.168.0.0/16"], "10.224.0.0/11"],
  [["10.0.0.0/8", "172.17.0.0/16"], "172.24.0.0/13"],
  [["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16"], null],
])("beside the routes %j the range is %s", (subnets, range) => {
  expect(chooseRange(subnets.map((subnet) => ({ subnet, device: "eth0" })))).toBe(range);
});

test("routes of all types are read, except default routes", () => {
  const text = "default via 10.0.0.1 dev a\n10.1.0.0/16 dev b table 52\nblackhole 10.2.0.9 \n";
  expect(parseRoutes(text)).toEqual([
    { subnet: "10.1.0.0/16", device: "b" },
    { subnet: "10.2.0.9/32", device: "blackhole" },
  ]);
  const proc =
    "a 00000000 0100000A 0003 0 0 0 00000000 0\nb 0000010A 00000000 0001 0 0 0 0000FFFF 0";
  expect(parseProcRoutes(proc.replaceAll(" ", "\t"))).toEqual([
    { subnet: "10.1.0.0/16", device: "b" },
  ]);
});
