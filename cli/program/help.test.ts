import { expect, test } from "vitest";
import { commandPath, fullHelp } from "./help.ts";
import { buildProgram } from "./program.ts";

test("the list of commands shows that `orch run` takes one file", () => {
  const help = fullHelp(buildProgram());
  expect(help).toMatch(/^ +run \[file\] /mu);
  expect(help).not.toContain("...");
});

test("every command has a group of its own in the list", () => {
  expect(fullHelp(buildProgram())).not.toMatch(/^Commands:/mu);
});

test("`orch --help` names every command and group on one screen", () => {
  const program = buildProgram();
  const help = program.helpInformation();
  const lines = help.trimEnd().split("\n");
  // The path of an example follows.
  expect(lines.length).toBeLessThan(24);
  expect(lines.filter((line) => line.length > 80)).toEqual([]);
  const names = program.commands.map((each) => each.name());
  expect(help.split(/[\s,]+/)).toEqual(expect.arrayContaining(names));
});

test.each([
  ["node drain", "node drain"],
  ["exec web ls", "exec"],
  ["node frobnicate exec", "node frobnicate"],
])("`orch help %s` asks for the help of `orch %s`", (typed, path) => {
  expect(commandPath(buildProgram(), typed.split(" ")).join(" ")).toBe(path);
});
