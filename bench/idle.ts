import { loadavg } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { Machines } from "../test/fixtures/machines.ts";
import { until } from "../test/fixtures/node-process.ts";
import { bound } from "../test/fixtures/process-cluster.ts";
import { count, refuse } from "./arguments.ts";
import { type Cost, costBetween, readMeter } from "./idle/meter.ts";
import { install } from "./installation.ts";
import { imageAdditions } from "./network/image.ts";
import { heading, row } from "./network/table.ts";
import { say } from "./runtime/machine.ts";
import { type Contender, orch, swarm } from "./updates/contenders.ts";

/**
 * Measures a quiet machine of three, with its engine and one nginx, under orch and under Swarm.
 * orch runs from its bundle. Fails if a goal is missed. Needs root, and installs Debian packages.
 *
 *     npm run bench:idle -- [--seconds 60] [--settle 60]
 */
const LIMIT_MS = 3_600_000;
const TIMES_SWARM = 2;
const FIGURES = [
  ["processor", "cpuPercent"],
  ["memory", "pssMib"],
  ["traffic", "sentKbPerS"],
] as const;

const { values } = parseArgs({
  options: {
    seconds: { type: "string", default: "60" },
    settle: { type: "string", default: "60" },
  },
});
const [seconds, settleS] = [count(values.seconds, "--seconds"), count(values.settle, "--settle")];
if (seconds === 0) refuse("--seconds must be at least 1");
if (process.getuid?.() !== 0) refuse("This benchmark needs root, because it starts engines");
bound(LIMIT_MS);

async function measure(contenderOn: (machines: Machines) => Contender): Promise<Cost> {
  const machines = new Machines(3);
  try {
    await machines.start(imageAdditions(false));
    const contender = contenderOn(machines);
    await contender.start();
    await contender.submit(machines.at(1), { number: 1, isBroken: false, monitor: "1s" });
    for (const machine of machines.all) {
      const look = async (): Promise<string | null> => (await machine.sh("docker ps -q")) || null;
      await until(() => `${machine.name} runs no nginx`, look, 60_000, 500);
    }
    await sleep(settleS * 1_000);
    const before = await Promise.all(machines.all.map(readMeter));
    await sleep(seconds * 1_000);
    const cost = costBetween(before, await Promise.all(machines.all.map(readMeter)));
    heading(contender.name, "% of a core", "PSS in MiB", "kB/s sent", "kB/s disk");
    for (const { name, cpuPercent, pssMib } of cost.programs)
      row(`  ${name}`, cpuPercent.toFixed(2), pssMib.toFixed(0));
    const rates = [cost.sentKbPerS, cost.writtenKbPerS].map((rate) => rate.toFixed(1));
    row("the mean of the machines", cost.cpuPercent.toFixed(2), cost.pssMib.toFixed(0), ...rates);
    return cost;
  } finally {
    await machines.stop();
  }
}

const launcher = await install();
say(`${seconds} s, after ${settleS} s of quiet; load ${loadavg()[0]?.toFixed(1)}`);
const own = await measure((machines) => ({
  ...orch(machines),
  start: () => machines.form(3, launcher),
}));
const peer = await measure(swarm);
say("");
const ratios = FIGURES.map(([label, key]) => {
  const ratio = own[key] / peer[key];
  const verdict = ratio <= TIMES_SWARM ? "met" : "MISSED";
  say(`${verdict}: ${label} at most ${TIMES_SWARM} x Swarm's (${ratio.toFixed(1)} x)`);
  return ratio;
});
process.exit(ratios.every((ratio) => ratio <= TIMES_SWARM) ? 0 : 1);
