import { expect, test } from "vitest";
import { buildProgram } from "./program.ts";

test("the list of commands shows that `orch run` takes one file", () => {
  const help = buildProgram().helpInformation();
  expect(help).toMatch(/^ +run \[file\] /mu);
  expect(help).not.toContain("...");
});

test("every command has a group of its own in the list", () => {
  expect(buildProgram().helpInformation()).not.toMatch(/^Commands:/mu);
});
