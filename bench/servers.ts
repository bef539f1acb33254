import { parseArgs } from "node:util";
import { bound } from "../test/fixtures/process-cluster.ts";
import { count, refuse } from "./arguments.ts";
import { measureRequests } from "./servers/requests.ts";
import { reach, setUp } from "./servers/site.ts";
import { measureUpdates } from "./servers/updates.ts";

/**
 * Compares orch with Swarm on two or more servers whose kernels have WireGuard and IPVS. Both run
 * on the same servers, and take turns. The servers need Docker, systemd and a login as root.
 *
 *     npm run bench:servers -- HOST HOST… [--only setup,requests,updates] [--seconds 5]
 *                              [--rounds 3] [--updates 5]
 *
 * - `setup` installs orch and forms a Swarm. It refuses servers that have either, and both stay.
 * - `requests`: to a task on another server, through each overlay and each published port.
 * - `updates`: failed requests while three replicas are updated behind each published port.
 */
const LIMIT_MS = 3_600_000;
const PARTS = ["setup", "requests", "updates"];

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    only: { type: "string", default: PARTS.join() },
    seconds: { type: "string", default: "5" },
    rounds: { type: "string", default: "3" },
    updates: { type: "string", default: "5" },
  },
});
const parts = values.only.split(",");
const [seconds, rounds] = [count(values.seconds, "--seconds"), count(values.rounds, "--rounds")];
const updates = count(values.updates, "--updates");
const [one, two, ...more] = positionals;
if (one === undefined || two === undefined)
  refuse("Name two or more servers, each by the address at which the others reach it");
if (!parts.every((part) => PARTS.includes(part))) refuse(`The parts are ${PARTS.join(", ")}`);
if ([seconds, rounds, updates].includes(0)) refuse("All numbers must be at least 1");
bound(LIMIT_MS);

const site = await Promise.all([reach(one), reach(two), ...more.map(reach)]);
if (parts.includes("setup")) await setUp(site);
if (parts.includes("requests")) await measureRequests(site, seconds, rounds);
if (parts.includes("updates")) await measureUpdates(site, updates);
process.exit(0);
