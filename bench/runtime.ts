import { loadavg } from "node:os";
import { parseArgs } from "node:util";
import { bound } from "../test/fixtures/process-cluster.ts";
import { count, refuse } from "./arguments.ts";
import { measureCrowd } from "./runtime/crowd.ts";
import { measureLogs } from "./runtime/logs.ts";
import { say, startMachine } from "./runtime/machine.ts";
import { measureStarts } from "./runtime/starts.ts";

/**
 * Measures what orch adds to the work of a Docker engine. Needs root, docker.io and busybox-static.
 *
 *     npm run bench:runtime -- [starts] [crowd] [logs] [--sizes 1,10,100] [--rounds N]
 *       [--containers 500]
 *
 * - `starts`: starting and stopping containers, compared with the Engine API and Docker Swarm.
 * - `crowd`: the CPU and memory of a node with many containers, idle and during `orch stats`.
 * - `logs`: the speed and memory of `orch logs` through another node, compared with `docker logs`.
 */
const PARTS = ["starts", "crowd", "logs"];
const LIMIT_MS = 3_600_000;

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    sizes: { type: "string", default: "1,10,100" },
    rounds: { type: "string" },
    containers: { type: "string", default: "500" },
  },
});
const sizes = values.sizes.split(",").map((word) => count(word, "--sizes"));
const rounds = values.rounds === undefined ? null : count(values.rounds, "--rounds");
if (rounds === 0) refuse("--rounds must be at least 1");
const containers = count(values.containers, "--containers");
const parts = positionals.length === 0 ? PARTS : positionals;
if (!parts.every((part) => PARTS.includes(part))) refuse(`The parts are ${PARTS.join(", ")}`);
if (process.getuid?.() !== 0) refuse("This benchmark needs root, because it starts an engine");
bound(LIMIT_MS);

const machine = await startMachine();
say(`Docker ${await machine.engine.api.version()}, load ${loadavg()[0]?.toFixed(1)}`);
if (parts.includes("starts")) await measureStarts(machine, sizes, rounds);
if (parts.includes("logs")) await measureLogs(machine);
if (parts.includes("crowd")) await measureCrowd(machine, containers);
process.exit(0);
