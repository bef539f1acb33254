import { loadavg } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { present } from "../lib/assert.ts";
import type { Machine } from "../test/fixtures/machine.ts";
import { Machines } from "../test/fixtures/machines.ts";
import { until } from "../test/fixtures/node-process.ts";
import { bound } from "../test/fixtures/process-cluster.ts";
import { Traffic } from "../test/fixtures/traffic.ts";
import { count, refuse } from "./arguments.ts";
import { imageAdditions } from "./network/image.ts";
import { heading, row } from "./network/table.ts";
import { say } from "./runtime/machine.ts";
import { type Contender, orch, PORT, REPLICAS, swarm } from "./updates/contenders.ts";

/**
 * Counts the requests that fail while three replicas of nginx on three machines are updated. A
 * client asks the machines in turn, and repeats no request. Needs root, and installs Debian
 * packages.
 *
 *     npm run bench:updates -- [orch] [swarm] [--updates 10] [--monitor 1s]
 *
 * The broken update always has the default `monitor` of 5 s. Swarm publishes the port with
 * `mode: host`, because its routing mesh needs IPVS. So it must stop each task first, and the port
 * of that machine is closed meanwhile. With the mesh, it would lose fewer requests.
 */
const LIMIT_MS = 3_600_000;
const UPDATE_LIMIT_MS = 180_000;
/** The timeout ends before TCP sends a SYN again, so a lost SYN counts as a failure. */
const PACE = { everyMs: 10, timeoutMs: 900 };
/** So many good answers in a row come before and after each part. */
const CALM = 100;
const KILL_AFTER_MS = 2_000;
const DEAD_MS = 5_000;
const CONTENDERS = { orch, swarm };

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    updates: { type: "string", default: "10" },
    monitor: { type: "string", default: "1s" },
  },
});
const updates = count(values.updates, "--updates");
if (updates === 0) refuse("--updates must be at least 1");
if (!positionals.every((name) => name in CONTENDERS)) refuse("The contenders are orch and swarm");
if (process.getuid?.() !== 0) refuse("This benchmark needs root, because it starts engines");
bound(LIMIT_MS);

async function measure(machines: Machines, contender: Contender): Promise<void> {
  let number = 0;
  const submit = (from: Machine, isBroken: boolean): Promise<void> =>
    contender.submit(from, {
      number: ++number,
      isBroken,
      monitor: isBroken ? "5s" : values.monitor,
    });
  const update = async (from: Machine, isBroken: boolean): Promise<string> => {
    await submit(from, isBroken);
    const look = (): Promise<string | null> => contender.outcome(from).catch(() => null);
    return until(() => `Update ${number} does not end`, look, UPDATE_LIMIT_MS, 200);
  };
  const part = async (
    label: string,
    replaced: number,
    work: () => Promise<string>,
  ): Promise<void> => {
    const targets = machines.all.map(({ host }) => `http://${host}:${PORT}/`);
    const traffic = new Traffic(machines.client, { ...PACE, targets });
    await traffic.next(CALM, ({ isOk }) => isOk);
    const startMs = Date.now();
    const outcome = await work();
    const seconds = (Date.now() - startMs) / 1_000;
    await traffic.next(CALM, ({ isOk }) => isOk);
    await traffic.stop();
    const samples = traffic.samples.filter(({ atMs }) => atMs >= startMs);
    const failed = samples.filter(({ isOk }) => !isOk);
    const each = replaced === 0 ? "" : (seconds / replaced).toFixed(1);
    row(label, samples.length, failed.length, seconds.toFixed(1), each, outcome);
    const [first] = failed;
    if (first !== undefined)
      say(`  first failure after ${first.atMs - startMs} ms: ${first.target} ${first.text}`);
  };
  await contender.start();
  await submit(machines.at(1), false);
  heading(contender.name, "requests", "failed", "seconds", "per replica", "outcome");
  await part(`${updates} updates in a row`, updates * REPLICAS, async () => {
    const outcomes = new Set<string>();
    for (let i = 0; i < updates; i++) outcomes.add(await update(machines.at(1), false));
    return [...outcomes].join(", ");
  });
  await part("an update to a version that dies after 3 s", 0, () => update(machines.at(1), true));
  const leader = await contender.leader();
  const other = present(
    machines.all.find((each) => each !== leader),
    "there are three machines",
  );
  const interrupt = async (): Promise<void> => {
    await sleep(KILL_AFTER_MS);
    await contender.kill(leader);
    await sleep(DEAD_MS);
    await contender.revive(leader);
  };
  await part("an update whose manager is killed for 5 s", REPLICAS, async () => {
    const [outcome] = await Promise.all([update(other, false), interrupt()]);
    return outcome;
  });
}

say(`monitor: ${values.monitor}; load ${loadavg()[0]?.toFixed(1)}`);
for (const [name, contender] of Object.entries(CONTENDERS)) {
  if (positionals.length > 0 && !positionals.includes(name)) continue;
  const machines = new Machines(3);
  try {
    await machines.start(imageAdditions(false));
    await measure(machines, contender(machines));
  } catch (error) {
    process.stderr.write(
      name === "orch" ? machines.logs() : machines.at(1).log("engine").slice(-2_000),
    );
    throw error;
  } finally {
    await machines.stop();
  }
}
process.exit(0);
