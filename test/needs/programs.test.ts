import { expect, test } from "vitest";
import { read, SOURCES } from "../fixtures/sources.ts";
import { withTestImports } from "../suites/drills.ts";
import { RARE } from "./programs.ts";

function needsOf(file: string) {
  const calls = read(file).match(/\bneed\([^)]*\)/g) ?? [];
  return calls.flatMap((call) => Array.from(call.matchAll(/"(.+?)"/g), ([, name = ""]) => name));
}

test("the suites install each program of the system tests before these begin", () => {
  const tests = SOURCES.filter((file) => /^test\/system\/|\.system\.test\.ts$/.test(file));
  const files = new Set(tests.flatMap((file) => [...withTestImports(file)]));
  const needs = new Set([...files].flatMap(needsOf));
  expect(needs).toContain("nbdkit");
  expect([...needs].filter((name) => Object.hasOwn(RARE, name))).toEqual([]);
});
