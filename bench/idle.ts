import { loadavg } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import type { LocalView } from "../contract/local.ts";
import { assert } from "../lib/assert.ts";
import { messageOf } from "../lib/errors.ts";
import type { Machine } from "../test/fixtures/machine.ts";
import { Machines } from "../test/fixtures/machines.ts";
import { until } from "../test/fixtures/node-process.ts";
import { bound } from "../test/fixtures/process-cluster.ts";
import { releaseFolder } from "../test/fixtures/releases.ts";
import { count, refuse } from "./arguments.ts";
import { type Contender, orch, SWARM } from "./idle/contenders.ts";
import { type Cost, costBetween, type Reading, readMeter, wakesBetween } from "./idle/meter.ts";
import { install } from "./installation.ts";
import { imageAdditions } from "./network/image.ts";
import { heading, row } from "./network/table.ts";
import { say } from "./runtime/machine.ts";

/**
 * Measures a quiet machine of three, with its engine and one nginx, under orch and under Swarm.
 * orch runs from its bundle. Fails if a goal is missed. Needs root, and installs Debian packages.
 *
 *     npm run bench:idle -- [--seconds 60] [--settle 60] [--release COMMIT]
 *
 * `--release` compares with that commit instead of Swarm. Both clusters then run at the same time,
 * so that whatever else the machine does disturbs them alike. Without it, a last part counts how
 * often a node wakes, in a cluster of three voters and a worker.
 */
const LIMIT_MS = 3_600_000;
const TIMES_SWARM = { cpuPercent: 1.5, pssMib: 2, sentKbPerS: 2 } as const;
const MOST_WAKES_PER_S = { leader: 20, follower: 20, worker: 8 } as const;
const TIMES_RELEASE = 1.1;
/** The kernel counts writes in pages, and a release may write nothing at all. */
const DISK_SLACK_KB_PER_S = 0.05;
const FIGURES = [
  ["processor", "cpuPercent"],
  ["memory", "pssMib"],
  ["traffic", "sentKbPerS"],
] as const;

const { values } = parseArgs({
  options: {
    seconds: { type: "string", default: "60" },
    settle: { type: "string", default: "60" },
    release: { type: "string" },
  },
});
const [seconds, settleS] = [count(values.seconds, "--seconds"), count(values.settle, "--settle")];
if (seconds === 0) refuse("--seconds must be at least 1");
if (process.getuid?.() !== 0) refuse("This benchmark needs root, because it starts engines");
bound(LIMIT_MS);

type Goal = readonly [isMet: boolean, text: string];

async function deploy(machines: Machines, contender: Contender): Promise<void> {
  await machines.start(imageAdditions(false));
  await contender.start(machines);
  for (const machine of machines.all.slice(0, 3)) {
    const look = async (): Promise<string | null> => (await machine.sh("docker ps -q")) || null;
    await until(() => `${machine.name} runs no nginx`, look, 60_000, 500);
  }
}

/** Measures the contenders at the same time, each on its own machines. */
async function measure(...contenders: readonly Contender[]): Promise<readonly Cost[]> {
  const clusters: { readonly machines: Machines; readonly name: string }[] = [];
  const read = (): Promise<Reading[][]> =>
    Promise.all(clusters.map(({ machines }) => Promise.all(machines.all.map(readMeter))));
  try {
    for (const contender of contenders) {
      const cluster = { machines: new Machines(3), name: contender.name };
      clusters.push(cluster);
      await deploy(cluster.machines, contender);
    }
    await sleep(settleS * 1_000);
    const before = await read();
    await sleep(seconds * 1_000);
    const after = await read();
    return clusters.map(({ name }, at) =>
      shown(name, costBetween(before[at] ?? [], after[at] ?? [])),
    );
  } finally {
    for (const { machines } of clusters) await machines.stop();
  }
}

async function judgeWakes(machine: Machine): Promise<Goal> {
  const before = await readMeter(machine);
  await sleep(seconds * 1_000);
  const perS = wakesBetween(before, await readMeter(machine));
  const view = await machine.get<LocalView>("/debug/raft");
  const role = machine.number === 4 ? "worker" : view.role === "leader" ? "leader" : "follower";
  const most = MOST_WAKES_PER_S[role];
  return [perS <= most, `a ${role} wakes at most ${most} times a second (${perS.toFixed(1)})`];
}

async function countWakes(launcher: string): Promise<readonly Goal[]> {
  const machines = new Machines(4);
  try {
    await deploy(machines, orch(launcher));
    const founder = machines.at(1);
    const { token } = await founder.get<{ token: string }>("/v1/nodes/token/worker");
    await machines.at(4).startNode(`join ${founder.host}:7400 --token ${token}`, launcher);
    await sleep(settleS * 1_000);
    return await Promise.all(machines.all.map(judgeWakes));
  } finally {
    await machines.stop();
  }
}

function shown(title: string, cost: Cost): Cost {
  heading(title, "% of a core", "PSS in MiB", "kB/s sent", "kB/s disk");
  for (const { name, cpuPercent, pssMib } of cost.programs)
    row(`  ${name}`, cpuPercent.toFixed(2), pssMib.toFixed(0));
  const rates = [cost.sentKbPerS, cost.writtenKbPerS].map((rate) => rate.toFixed(2));
  row("the mean of the machines", cost.cpuPercent.toFixed(2), cost.pssMib.toFixed(0), ...rates);
  return cost;
}

async function released(commit: string): Promise<Contender> {
  if (!/^[0-9a-f]{7,40}$/.test(commit)) refuse(`--release: "${commit}" is not the id of a commit`);
  const folder = await releaseFolder(commit).catch((error: unknown) =>
    refuse(`--release: ${messageOf(error)}`),
  );
  return orch(await install(folder), `orch ${commit}`);
}

const { release } = values;
const other = release === undefined ? null : await released(release);
const launcher = await install();
const today = orch(launcher);
say(`${seconds} s, after ${settleS} s of quiet; load ${loadavg()[0]?.toFixed(1)}`);
const [own, peer] =
  other === null
    ? [...(await measure(today)), ...(await measure(SWARM))]
    : (await measure(other, today)).toReversed();
assert(own !== undefined && peer !== undefined, "both were measured");
const goals = FIGURES.map(([label, key]): Goal => {
  const [times, whose] = other === null ? [TIMES_SWARM[key], "Swarm"] : [TIMES_RELEASE, release];
  const ratio = own[key] / peer[key];
  return [ratio <= times, `${label} at most ${times} x ${whose}'s (${ratio.toFixed(2)} x)`];
});
if (other === null) goals.push(...(await countWakes(launcher)));
else {
  const moreKbPerS = own.writtenKbPerS - TIMES_RELEASE * peer.writtenKbPerS;
  const goal = `disk at most ${TIMES_RELEASE} x ${release}'s plus ${DISK_SLACK_KB_PER_S} kB/s`;
  const both = `${own.writtenKbPerS.toFixed(3)} and ${peer.writtenKbPerS.toFixed(3)} kB/s`;
  goals.push([moreKbPerS <= DISK_SLACK_KB_PER_S, `${goal} (${both})`]);
}
say("");
for (const [isMet, goal] of goals) say(`${isMet ? "met" : "MISSED"}: ${goal}`);
process.exit(goals.every(([isMet]) => isMet) ? 0 : 1);
