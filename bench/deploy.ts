import { loadavg } from "node:os";
import { parseArgs } from "node:util";
import { present } from "../lib/assert.ts";
import { sum } from "../lib/collections.ts";
import { messageOf } from "../lib/errors.ts";
import { Machines } from "../test/fixtures/machines.ts";
import { bound } from "../test/fixtures/process-cluster.ts";
import { releaseFolder } from "../test/fixtures/releases.ts";
import { count, refuse } from "./arguments.ts";
import { quantile } from "./consensus/numbers.ts";
import { type Contender, orchFrom, swarm } from "./deploy/contenders.ts";
import { deployOnce, type Round } from "./deploy/round.ts";
import { openSite, ROUND_TRIP_MS } from "./deploy/site.ts";
import { install } from "./installation.ts";
import { heading, row } from "./network/table.ts";
import { say } from "./runtime/machine.ts";

/**
 * Deploys the shop from a distant laptop, and then changes one line of it, beside `docker build`,
 * `push` and `stack deploy` on Swarm. Fails if a goal is missed. Needs root.
 *
 *     npm run bench:deploy -- [orch] [swarm] [--base-mb 500] [--rounds 3] [--store containerd]
 *                             [--release COMMIT] [--programs] [--link-mbits 20]
 *
 * `--base-mb 250,1000` shows whether a change takes longer on a larger base. `--release` adds that
 * commit as a contender. `--programs` shows which programs have used the processor. With
 * `--link-mbits`, the laptop's link is slow, a registry has the base, and a node builds.
 */
const LIMIT_MS = 3_600_000;

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    "base-mb": { type: "string", default: "500" },
    rounds: { type: "string", default: "3" },
    store: { type: "string", default: "classic" },
    release: { type: "string" },
    "link-mbits": { type: "string" },
    programs: { type: "boolean", default: false },
  },
});
const sizesMb = values["base-mb"].split(",").map((word) => count(word, "--base-mb"));
const rounds = count(values.rounds, "--rounds");
const link = values["link-mbits"];
const [isSlow, linkMbits] = [
  link !== undefined,
  link === undefined ? Infinity : count(link, "--link-mbits"),
];
const TIMES_SWARM = { first: isSlow ? 0.5 : 1, change: 1 } as const;
if (rounds === 0) refuse("--rounds must be at least 1");
if (!positionals.every((name) => ["orch", "swarm"].includes(name)))
  refuse("The contenders are orch and swarm");
if (!["classic", "containerd"].includes(values.store))
  refuse("The stores are classic and containerd");
if (process.getuid?.() !== 0) refuse("This benchmark needs root, because it starts engines");
bound(LIMIT_MS);

/** The seconds until all tasks serve the new page. Of the changes, the median counts. */
interface Result extends Readonly<Record<keyof typeof TIMES_SWARM, number>> {
  /** For each server, orch's processor time in the first deployment, divided by Docker's. */
  readonly timesDocker: readonly number[];
}

async function measure(contender: Contender, baseMb: number): Promise<Result> {
  const engine = values.store === "classic" ? "newest" : "newest-containerd";
  const machines = new Machines(3, [engine, engine, engine], engine);
  const all: Round[] = [];
  try {
    const prelude = await openSite(machines, contender.orch, baseMb, linkMbits);
    await contender.start(machines);
    const title = `${contender.name}, base of ${baseMb} MB, load ${loadavg()[0]?.toFixed(1)}`;
    heading(title, "container", "first page", "all pages", "processor");
    for (let version = 0; version <= rounds; version++) {
      const round = await deployOnce(machines, contender, prelude, version);
      show(version === 0 ? "first deploy" : "one line", round);
      all.push(round);
    }
  } finally {
    await machines.stop();
  }
  const { allPagesS, cpuS } = present(all[0], "it has deployed");
  const timesDocker = machines.all.map(
    ({ name }) =>
      (cpuS.get(`node-MainThread on ${name}`) ?? NaN) / (cpuS.get(`dockerd on ${name}`) ?? NaN),
  );
  const changesS = all.slice(1).map((round) => round.allPagesS);
  return { first: allPagesS, change: quantile(changesS, 0.5), timesDocker };
}

function show(label: string, { createdS, firstPageS, allPagesS, cpuS }: Round): void {
  const seconds = [createdS, firstPageS, allPagesS, sum([...cpuS.values()])];
  row(label, ...seconds.map((s) => `${s.toFixed(2)} s`));
  for (const [name, s] of values.programs ? cpuS : [])
    if (s >= 0.2) row(`  ${name}`, "", "", "", `${s.toFixed(2)} s`);
}

async function released(commit: string): Promise<Contender> {
  if (!/^[0-9a-f]{7,40}$/.test(commit)) refuse(`--release: "${commit}" is not the id of a commit`);
  const folder = await releaseFolder(commit).catch((error: unknown) =>
    refuse(`--release: ${messageOf(error)}`),
  );
  return orchFrom(await install(folder), `orch ${commit}`, isSlow);
}

const isChosen = (name: string): boolean => positionals.length === 0 || positionals.includes(name);
const today = await install();
const before = values.release === undefined ? null : await released(values.release);
say(`The laptop is ${ROUND_TRIP_MS} ms away. All engines have the ${values.store} store.`);
for (const baseMb of sizesMb) {
  if (before !== null) await measure(before, baseMb);
  const own = isChosen("orch") ? await measure(orchFrom(today, "orch", isSlow), baseMb) : null;
  const peer = isChosen("swarm") ? await measure(swarm(today, isSlow), baseMb) : null;
  if (own === null || peer === null) continue;
  say("");
  for (const key of ["first", "change"] as const) {
    const ratio = own[key] / peer[key];
    const isMet = ratio <= TIMES_SWARM[key];
    const what = key === "first" ? "a first deploy" : "a change";
    say(
      `${isMet ? "met" : "MISSED"}: ${what} at most ${TIMES_SWARM[key]} x Swarm's (${ratio.toFixed(2)} x)`,
    );
    if (!isMet) process.exitCode = 1;
  }
  const isLean = own.timesDocker.every((ratio) => ratio <= 1);
  const ratios = own.timesDocker.map((ratio) => `${ratio.toFixed(2)} x`).join(", ");
  say(
    `${isLean ? "met" : "MISSED"}: each node needs at most its Docker's processor time (${ratios})`,
  );
  if (!isLean) process.exitCode = 1;
}
