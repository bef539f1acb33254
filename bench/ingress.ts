import { loadavg } from "node:os";
import { parseArgs } from "node:util";
import { Machines } from "../test/fixtures/machines.ts";
import { bound } from "../test/fixtures/process-cluster.ts";
import { need } from "../test/needs/need.ts";
import { haproxy3Folder } from "../test/needs/newer.ts";
import { count, refuse } from "./arguments.ts";
import { measureChanges } from "./ingress/changes.ts";
import { measureRequests } from "./ingress/requests.ts";
import { measureSickness } from "./ingress/sick.ts";
import { imageAdditions } from "./network/image.ts";
import { say } from "./runtime/machine.ts";

/**
 * Measures the installed ingress on three machines: requests to one, two and three replicas beside
 * Traefik, the cost of one change with 10 and with 1,000 domains, and the visits that a sick task
 * or release fails. Fails if a goal is missed. Needs root and micromamba, and installs packages.
 *
 *     npm run bench:ingress -- [requests] [changes] [sick] [--rounds 5] [--seconds 4] [--haproxy-3]
 *
 * It uses the first `haproxy` in PATH, or that of Debian 13 with --haproxy-3.
 */
const LIMIT_MS = 1_800_000;

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    rounds: { type: "string", default: "5" },
    seconds: { type: "string", default: "4" },
    "haproxy-3": { type: "boolean", default: false },
  },
});
const [rounds, seconds] = [count(values.rounds, "--rounds"), count(values.seconds, "--seconds")];
const PARTS = {
  requests: (machines: Machines) => measureRequests(machines, rounds, seconds),
  changes: measureChanges,
  sick: measureSickness,
};
if (rounds === 0 || seconds === 0) refuse("--rounds and --seconds must be at least 1");
if (!positionals.every((name) => name in PARTS)) refuse("The parts are requests, changes and sick");
if (process.getuid?.() !== 0) refuse("This benchmark needs root, because it starts engines");
bound(LIMIT_MS);
need("haproxy", "wrk", "openssl");
if (values["haproxy-3"]) process.env["PATH"] = `${haproxy3Folder()}:${process.env["PATH"]}`;

const machines = new Machines(3);
const goals: Record<string, boolean> = {};
try {
  await machines.start(imageAdditions(false));
  await machines.form(3);
  const one = machines.at(1);
  await one.sh("orch ingress enable --internal-ca");
  await machines.client.sh("cat >root.crt", await one.sh("orch cert ca"));
  say(
    `${await one.sh("haproxy -v | head -n 1 | cut -d' ' -f1-3")}; load ${loadavg()[0]?.toFixed(1)}`,
  );
  for (const [name, measure] of Object.entries(PARTS))
    if (positionals.length === 0 || positionals.includes(name))
      Object.assign(goals, await measure(machines));
} catch (error) {
  process.stderr.write(machines.logs());
  throw error;
} finally {
  await machines.stop();
}
say("");
for (const [goal, isMet] of Object.entries(goals)) say(`${isMet ? "met" : "MISSED"}: ${goal}`);
process.exit(Object.values(goals).every(Boolean) ? 0 : 1);
