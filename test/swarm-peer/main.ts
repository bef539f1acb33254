import { execFileSync } from "node:child_process";
import { existsSync, realpathSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { refuse } from "../../bench/arguments.ts";
import { bound } from "../fixtures/process-cluster.ts";
import { need } from "../needs/need.ts";
import { Pair, type Result } from "./pair.ts";
import { NODE, SWARM } from "./parts/cluster.ts";
import { configSteps, NETWORK, VOLUME } from "./parts/objects.ts";
import { SERVICE } from "./parts/service.ts";
import { largeStack, STACK } from "./parts/stack.ts";
import { report } from "./report.ts";
import { commandOf, GROUPS, type Step } from "./step.ts";
import { MAX_SERVICES } from "../../state/schemas/jobs/job.ts";

/*
 * Runs the same commands of the Docker CLI against a real Swarm and against orch, and prints a
 * table. It fails if they differ in a way that no step declares. Needs root.
 *
 *   npm run compare:swarm -- [--docker PROGRAM]... [--only PART]... [--sizes 20,200]
 *
 * Without --docker, it runs once for each `docker` in PATH. --sizes are the numbers of services in
 * the part `large`.
 */

const list = { type: "string", multiple: true } as const;
const { values } = parseArgs({
  options: { docker: list, only: list, sizes: { type: "string", default: "20,200" } },
});
const sizes = values.sizes.split(",").map(Number);
if (!sizes.every((size) => Number.isInteger(size) && size >= 1 && size <= MAX_SERVICES))
  refuse(`--sizes takes numbers from 1 to ${MAX_SERVICES}, such as 100,1000`);

const LIMIT_PER_CLI_MS = 20 * 60_000;
/** Each part removes what it has created. Only the last two change the cluster for good. */
const PARTS: Readonly<Record<string, readonly Step[]>> = {
  secret: configSteps("secret"),
  config: configSteps("config"),
  network: NETWORK,
  volume: VOLUME,
  service: SERVICE,
  stack: STACK,
  large: sizes.flatMap(largeStack),
  node: NODE,
  swarm: SWARM,
};

function subcommandsOf(docker: (...words: string[]) => string): string[] {
  return GROUPS.flatMap((group) => {
    const names = docker(group, "--help")
      .split("Commands:")[1]
      ?.match(/(?<=^ {2})[a-z][a-z-]+/gm);
    return names?.map((name) => `${group} ${name}`) ?? refuse(`docker ${group} has no commands`);
  });
}

async function compare(cli: string, parts: readonly string[]): Promise<void> {
  const docker = (...words: string[]): string => execFileSync(cli, words, { encoding: "utf8" });
  const known = subcommandsOf(docker);
  const compared = Object.values(PARTS)
    .flat()
    .filter(({ kind }) => kind !== "setup");
  const missing = known.filter((name) => !compared.some((step) => commandOf(step) === name));
  if (missing.length > 0) refuse(`These commands of ${cli} have no step: ${missing.join(", ")}`);
  const pair = new Pair(cli);
  await pair.start(parts.join() === "large" ? "worker" : "manager");
  const results: Result[] = [];
  for (const [part, steps] of Object.entries(PARTS).filter(([name]) => parts.includes(name))) {
    process.stderr.write(`${cli}: ${part}\n`);
    for (const step of steps) {
      // Docker 20 does not have this command.
      if (commandOf(step) === "stack config" && !known.includes("stack config")) continue;
      const result = await pair.compare(step);
      results.push(result);
      if (result.verdict.kind !== "unexpected") continue;
      process.stderr.write(`\n$ ${step.script}\n${result.verdict.notes.join("\n")}\n`);
      process.exitCode = 1;
    }
  }
  await pair.stop();
  process.stdout.write(`\n## ${docker("--version")}\n${report(results)}\n`);
}

const names = Object.keys(PARTS);
if (values.only?.some((part) => !names.includes(part)) === true)
  refuse(`--only takes one of these parts: ${names.join(", ")}`);
need("dockerd");
const inPath = (process.env["PATH"] ?? "").split(":").map((folder) => join(folder, "docker"));
const paths = values.docker ?? inPath.filter((path) => existsSync(path));
const clis = new Set(paths.map((path) => realpathSync(path)));
if (clis.size === 0) refuse("PATH has no docker. Name one with --docker.");
bound(clis.size * LIMIT_PER_CLI_MS);
for (const cli of clis) await compare(cli, values.only ?? names);
