import { expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { ignoreRules, isIgnored } from "./dockerignore.ts";

test.each([
  ["*.md", "a.md", true],
  ["*.md", "docs/a.md", false],
  ["a.md", "axmd", false],
  ["\uFEFF /logs/ \r", "logs/a", true],
  ["#a", "#a", false],
  ["**/*.py[cod]", "a/b/c.pyc", true],
  ["**/m\n!b/keep", "a/b/m/other", true],
  ["a/m\n!a/m/keep", "a/m/other", true],
  ["*\n!**.go", "a/b.go", false],
  ["a**b", "axb", false],
  ["a/**", "a", false],
  [".", "a", false],
  ["*\n!src", "src/a", false],
  ["*\n!src\n**/*.log", "src/a.log", true],
  ["a\n!a/b\na", "a/b", false],
])("%j ignores %s: %s", (text, path, expected) => {
  expect(isIgnored(present(ignoreRules(text), "the rules"), path)).toBe(expected);
});

test.each([
  ["**.log", "a/b.log"],
  ["app/(admin)", "app/(admin)/page"],
  ["x{1}", "x{1}"],
  ["**/m\n!a/b/m/keep", "a/b/m/other"],
  ["**/m\n!a/b/m/keep", "a/b/m/deep/x"],
])("%j does not ignore %s, which Docker 20.10 sends and Docker 28 does not", (text, path) => {
  expect(isIgnored(present(ignoreRules(text), "the rules"), path)).toBe(false);
});

test.each(["[^a]", String.raw`a\*`, "[z-a]", "!app/(admin)", "a\n\uFEFFb"])(
  "the pattern %j is not known",
  (text) => {
    expect(ignoreRules(text)).toBeNull();
  },
);
