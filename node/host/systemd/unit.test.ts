import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { ErrorCode } from "../../../lib/errors.ts";
import { environmentText, exitUnderUnit, pathsOf, unitText, variablesOf } from "./unit.ts";

const USUAL = { launcher: "/usr/bin/orch", dataDir: "/var/lib/orch" };

function pathWith(characters: string): fc.Arbitrary<string> {
  return fc.string({ unit: fc.constantFrom(...characters.split("")) }).map((name) => `/${name}`);
}

test("paths and variables are read back as they were written", async () => {
  const [program, any] = [pathWith("a %$;=é"), pathWith("a %$;=é\"'\\")];
  const property = fc.property(program, any, (launcher, dataDir) => {
    expect(pathsOf(unitText({ launcher, dataDir }))).toEqual({ launcher, dataDir });
    expect(variablesOf(environmentText({ A: dataDir }))).toEqual({ A: dataDir });
  });
  await fc.assert(property, { seed: 1 });
});

test("systemd finds no specifier in a path, and no variable in an argument", () => {
  expect(unitText({ launcher: "/a b/%h$X", dataDir: '/%h "$X\\' })).toContain(
    String.raw`ExecStart="/a b/%%h$X" node start --data-dir "/%%h \"$$X\\"`,
  );
});

test("a path that a unit cannot hold is refused", () => {
  expect(() => unitText({ ...USUAL, dataDir: "/a\nUser=x" })).toThrow("cannot hold");
  expect(() => unitText({ ...USUAL, launcher: "/it's/orch" })).toThrow("has a quote");
});

test("a unit that a person wrote is understood", () => {
  expect(pathsOf("[Service]\nExecStart=/usr/bin/orch node start\n")).toEqual(USUAL);
  expect(pathsOf("ExecStart=/o node start --data-dir=/d --no-vote")?.dataDir).toBe("/d");
  expect(pathsOf("ExecStart=/usr/local/bin/wrapper")).toBeNull();
});

test("systemd restarts the node after each error that may pass, and after no lasting one", () => {
  const final = /^RestartPreventExitStatus=(.*)$/m.exec(unitText(USUAL))?.[1]?.split(" ");
  const isFinal = (code: ErrorCode): boolean =>
    final?.includes(String(exitUnderUnit(code))) === true;
  // `invalid` is also the error for an address that the machine does not have yet.
  const passing = ["port-in-use", "data-in-use", "data-unwritable", "invalid", "bug"] as const;
  const lasting = ["usage", "removed", "not-initialized", "data-damaged", "data-newer"] as const;
  expect(passing.filter(isFinal)).toEqual([]);
  expect(lasting.filter(isFinal)).toEqual(lasting);
});

test("the unit can be enabled, starts after Docker and the network, and has a home", () => {
  const text = unitText({ launcher: "/usr/bin/orch", dataDir: "/var/lib/orch" });
  expect(text).toContain("[Install]\nWantedBy=multi-user.target\n");
  for (const line of [
    "After=network-online.target docker.service",
    "User=root",
    "OOMPolicy=continue",
  ])
    expect(text.split("\n")).toContain(line);
});
