import { expect, test } from "vitest";
import { isInRange } from "./ip-range.ts";

test.each([
  ["10.1.2.3", "10.1.2.3", true],
  ["10.1.2.3", "10.1.2.4", false],
  ["10.1.2.3", "10.0.0.0/8", true],
  ["11.1.2.3", "10.0.0.0/8", false],
  ["192.168.1.200", "192.168.1.128/25", true],
  ["192.168.1.100", "192.168.1.128/25", false],
  ["1.2.3.4", "0.0.0.0/0", true],
  ["fd00::1", "fd00::1", true],
  ["fd00::1", "fd00::/8", false],
  ["10.1.2.3", "10.0.0.0/33", false],
  ["node-a", "10.0.0.0/8", false],
])("%s in %s: %s", (address, range, expected) => {
  expect(isInRange(address, range)).toBe(expected);
});
