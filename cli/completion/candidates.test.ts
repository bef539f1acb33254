import { Command } from "commander";
import { expect, test } from "vitest";
import { buildProgram } from "../program/program.ts";
import { candidates } from "./candidates.ts";

const NODE_HELP = new Command()
  .option("--label <K=V>", "a text that wraps, ".repeat(6))
  .option("-y, --yes", "do not ask")
  .helpInformation();

function help(path: readonly string[]): string | null {
  return path.join(" ") === "node init" ? NODE_HELP : null;
}

function after(line: string): readonly string[] {
  return candidates(buildProgram(), line.split(" "), help).known.map(({ word }) => word);
}

test.each([
  ["jo", ["job"]],
  ["job sta", ["status"]],
  ["--host job jo", ["job"]],
  ["--host = job jo", ["job"]],
  ["ps --j", ["--json"]],
  ["dev --driver ", ["docker", "process"]],
  ["completion ", ["bash", "zsh", "fish"]],
  ["completion bash ", []],
  ["completion bash --ca", []],
  ["node init --", ["--label", "--yes", "--help"]],
  ["node init --label --", []],
  ["run ", []],
  ["help node dra", ["drain"]],
  ["exec web -- --j", []],
])("completes `orch %s`", (line, words) => {
  expect(after(line)).toEqual(words);
});

test.each([
  ["logs -f ", ["job", "service"]],
  ["job rm one ", ["job"]],
  ["node drain ", ["node"]],
  ["ps --node ", ["node"]],
  ["status --what-if ", ["node"]],
  ["status --what-if --json ", []],
  ["status --what-if --", []],
  ["volume move data ", ["node"]],
  ["--host ssh : //root @ one : 22 why-not shop.web ", ["node"]],
  ["exec shop.web ", []],
  ["logs --", []],
  ["build ", []],
  ["run --only ", []],
])("`orch %s` needs the names of %j", (line, kinds) => {
  expect(candidates(buildProgram(), line.split(" "), help).kinds).toEqual(kinds);
});

test.each([
  "--host ssh://root@one ps ",
  "ps --host=ssh://root@one ",
  "ps --host = ssh : //root @ one ",
  "ps --host 'ssh://root@one' ",
])("`orch %s` names its cluster", (line) => {
  const { values } = candidates(buildProgram(), line.split(" "), help);
  expect(values.get("--host")).toBe("ssh://root@one");
});
