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
  ["**.log", "a/b.log", true],
  ["a**b", "axb", false],
  ["a/**", "a", false],
  [".", "a", false],
  ["*\n!src", "src/a", false],
  ["*\n!src\n**/*.log", "src/a.log", true],
  ["a\n!a/b\na", "a/b", false],
])("%j ignores %s: %s", (text, path, expected) => {
  expect(isIgnored(present(ignoreRules(text), "the rules"), path)).toBe(expected);
});

test.each(["[^a]", String.raw`a\*`, "[z-a]"])("the pattern %s is not known", (text) => {
  expect(ignoreRules(text)).toBeNull();
});
