import { spawnSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { present } from "../lib/assert.ts";
import { bound, ProcessCluster } from "../test/fixtures/process-cluster.ts";
import { count, refuse } from "./arguments.ts";
import { median } from "./consensus/numbers.ts";
import { install } from "./installation.ts";
import { heading, row } from "./network/table.ts";
import { say } from "./runtime/machine.ts";

/**
 * Measures whole commands of an installed orch, in turns with a Node.js that runs an empty file.
 * One node with ten tasks answers them. Fails if `orch ps` misses its goal.
 *
 *     npm run bench:command -- [--rounds 30] [--orch COMMAND]
 */
const GOAL = 2;

const { values } = parseArgs({
  options: { rounds: { type: "string", default: "30" }, orch: { type: "string" } },
});
const rounds = count(values.rounds, "--rounds") || refuse("--rounds must be at least 1");
bound(600_000);

const launcher = values.orch ?? (await install());
const plan = { nodes: 1, flags: [], parent: null, places: null, docker: null, launcher };
const cluster = await ProcessCluster.start(plan);
const node = present(cluster.nodes[0], "the cluster has a node");
await node.put("shop", { services: { web: { command: "sleep 600", deploy: { replicas: 10 } } } });

const emptyFile = join(cluster.folder, "empty.js");
writeFileSync(emptyFile, "");
const EMPTY = "an empty Node.js";
const commands = new Map<string, readonly string[]>([[EMPTY, [process.execPath, emptyFile]]]);
for (const words of ["--version", "ps", "node ls", "job status shop", "logs shop", "start shop"])
  commands.set(`orch ${words}`, [launcher, ...words.split(" ")]);

function timeMs([program = "", ...words]: readonly string[]): number {
  const { PATH } = process.env;
  const env = {
    PATH,
    HOME: cluster.folder,
    ORCH_HOST: `unix://${join(node.dataDir, "orch.sock")}`,
  };
  const startMs = performance.now();
  const { status, stderr } = spawnSync(program, words, { env, encoding: "utf8" });
  if (status !== 0) throw new Error(`${words.join(" ")}: ${stderr}`);
  return performance.now() - startMs;
}

// This waits for the tasks, and fills the cache of compiled code.
timeMs([launcher, "start", "shop"]);
for (const command of commands.values()) timeMs(command);
const samples = Array.from({ length: rounds }, () => [...commands.values()].map(timeMs));
const mediansMs = new Map(
  [...commands.keys()].map((name, at) => [name, median(samples.map((round) => round[at] ?? 0))]),
);
const ratioOf = (name: string): number => (mediansMs.get(name) ?? 0) / (mediansMs.get(EMPTY) ?? 0);
heading(`medians of ${rounds}`, "ms", "ratio");
for (const [name, ms] of mediansMs) row(name, ms.toFixed(0), ratioOf(name).toFixed(2));
const isMet = ratioOf("orch ps") <= GOAL;
say(`\n${isMet ? "met" : "MISSED"}: orch ps takes at most ${GOAL} x an empty Node.js`);
process.exit(isMet ? 0 : 1);
