import { expect, it } from "vitest";
import { suggest } from "./suggest.ts";

it.each([
  ["wbe", ["api", "web"], "web"],
  ["WEB", ["api", "web"], "web"],
  ["frontned", ["frontend", "backend"], "frontend"],
  ["fronten", ["front", "frontend"], "frontend"],
  ["stauts", ["stats", "status"], "status"],
  ["website", ["api", "web"], null],
  ["top", ["stop"], null],
  ["b", ["a"], null],
  ["n9", ["n1"], null],
  ["web-12", ["web-2"], null],
  ["", ["api"], null],
  ["x", [], null],
])("for %s with the candidates %j, suggests %s", (name, candidates, suggested) => {
  expect(suggest(name, candidates)).toBe(suggested);
});
