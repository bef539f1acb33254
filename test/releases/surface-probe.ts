import { globSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import type { Command } from "commander";
import { Surface } from "./surface-list.ts";
import { addOpenApi } from "./surface-openapi.ts";

/**
 * `node surface-probe.ts BUILD` prints what a build declares: commands, variables, errors and the
 * API. It is a program of its own, because it keeps the build's programs from running.
 */

const [build = ""] = process.argv.slice(2);
const surface = new Surface();

/** Loads one of the build's programs, and returns its parser before that parses anything. */
async function parserOf(program: string): Promise<Command> {
  const commander = await import(createRequire(join(build, program)).resolve("commander"));
  const parser = Promise.withResolvers<Command>();
  commander.Command.prototype.parseAsync = async function (this: Command): Promise<void> {
    parser.resolve(this);
  };
  // The programs of older releases begin when they are imported.
  const { main } = await import(join(build, program));
  void main?.();
  return parser.promise;
}

function addCommand(name: string, command: Command): void {
  const subject = `command ${name}`;
  surface.add(subject);
  for (const [at, { required, variadic }] of command.registeredArguments.entries()) {
    surface.add(subject, `argument ${at + 1}`);
    if (required) surface.add(subject, `needs argument ${at + 1}`);
    if (variadic) surface.add(subject, "many arguments");
  }
  for (const { long, short, required, mandatory, argChoices = [""] } of command.options) {
    for (const flag of [long ?? [], short ?? []].flat())
      surface.add(subject, ...argChoices.map((value) => (required ? `${flag}=${value}` : flag)));
    if (mandatory) surface.add(subject, `needs ${long}`);
  }
  for (const child of command.commands) {
    for (const word of [child.name(), ...child.aliases()]) addCommand(`${name} ${word}`, child);
  }
}

addCommand("orch", await parserOf("cli/main.ts"));
for (const command of (await parserOf("node/main.ts")).commands)
  addCommand(
    `orch ${command.name() === "recover" ? "cluster" : "node"} ${command.name()}`,
    command,
  );

// This misses the variables of a node's settings. Their names come from the flags above.
const SOURCE = "{cli,compose,contract,node,runtime,scheduler,state}/**/*.ts";
for (const file of globSync(SOURCE, { cwd: build }).filter((each) => !each.endsWith(".test.ts"))) {
  const code = readFileSync(join(build, file), "utf8").replaceAll(/\/\*[^]*?\*\/|\s\/\/ .*/g, "");
  for (const [name] of code.matchAll(/\bORCH_[A-Z_]+/g)) surface.add(`variable ${name}`);
}

const { ERRORS } = await import(join(build, "lib/errors.ts"));
for (const [code, { status, exit }] of Object.entries<{ status: number; exit: number }>(ERRORS))
  surface.add(`error ${code}`, `status ${status}`, `exit ${exit}`);

const { ROUTES } = await import(join(build, "node/api/routes/all.ts"));
const { openapiDocument } = await import(join(build, "node/api/http/openapi.ts"));
addOpenApi(surface, openapiDocument(ROUTES, ""));

process.stdout.write(surface.text());
