import { expect, test } from "vitest";
import { residentBytes } from "./usage.ts";

test("memory is read in a unit that does not depend on the size of a page", () => {
  expect(residentBytes("VmHWM:\t    9000 kB\nVmRSS:\t    6400 kB\n")).toBe(6400 * 1024);
  expect(residentBytes("State:\tZ (zombie)\n")).toBe(0);
});
