import { loadavg } from "node:os";
import { parseArgs } from "node:util";
import { Machines } from "../test/fixtures/machines.ts";
import { bound } from "../test/fixtures/process-cluster.ts";
import { count, refuse } from "./arguments.ts";
import { measureChanges } from "./network/changes.ts";
import { imageAdditions } from "./network/image.ts";
import { measureLoss } from "./network/loss.ts";
import { measureLookups, measureRequests, measureThroughput } from "./network/speed.ts";
import { measureStack } from "./network/stack.ts";
import { say } from "./runtime/machine.ts";

/**
 * Measures the overlay on three machines. A fourth one has only Docker, for comparison. All share
 * the processors of this machine, so compare the figures only with each other. Needs root, and
 * installs Debian packages.
 *
 *     npm run bench:network -- [PART…] [--seconds 2] [--rounds 1] [--sizes 10,1000,5000]
 *
 * - `requests`: service addresses and published ports, beside direct connections.
 * - `lookups`: the time of a lookup, beside Docker's own name server.
 * - `throughput`: one TCP connection with and without the tunnel.
 * - `loss`: how long lookups and connections still go to a machine that is lost.
 * - `stack`: nginx, an API and Postgres under requests, while each machine in turn loses power.
 * - `changes`: what one change costs with few and with many services.
 */
const LIMIT_MS = 3_600_000;

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    seconds: { type: "string", default: "2" },
    rounds: { type: "string", default: "1" },
    sizes: { type: "string", default: "10,1000,5000" },
  },
});
const seconds = count(values.seconds, "--seconds");
const rounds = count(values.rounds, "--rounds");
const sizes = values.sizes.split(",").map((word) => count(word, "--sizes"));
if ([seconds, rounds, ...sizes].includes(0)) refuse("All numbers must be at least 1");
const PARTS: Readonly<Record<string, (machines: Machines) => Promise<void>>> = {
  requests: (machines) => measureRequests(machines, seconds),
  lookups: measureLookups,
  throughput: (machines) => measureThroughput(machines, seconds),
  loss: (machines) => measureLoss(machines, rounds),
  stack: (machines) => measureStack(machines, rounds),
  changes: (machines) => measureChanges(machines, sizes),
};
const names = Object.keys(PARTS);
const parts = positionals.length === 0 ? names : positionals;
if (!parts.every((part) => names.includes(part))) refuse(`The parts are ${names.join(", ")}`);
if (process.getuid?.() !== 0) refuse("This benchmark needs root, because it starts engines");
bound(LIMIT_MS);

const load = loadavg()[0]?.toFixed(1);
const machines = new Machines(4);
try {
  await machines.start(imageAdditions(parts.includes("stack")));
  await machines.form(3);
  const tunnel = machines.at(1).log("node").includes("wireguard-go")
    ? "wireguard-go"
    : "the kernel";
  say(`${await machines.at(1).sh("dockerd -v")}; ${tunnel} runs the tunnel; load ${load}`);
  for (const [name, measure] of Object.entries(PARTS))
    if (parts.includes(name)) await measure(machines);
} catch (error) {
  process.stderr.write(machines.logs());
  throw error;
} finally {
  await machines.stop();
}
process.exit(0);
