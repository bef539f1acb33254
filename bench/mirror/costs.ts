import { setTimeout as delay } from "node:timers/promises";
import { sum } from "../../lib/collections.ts";
import { mirrored } from "../../test/fixtures/databases/mirrors.ts";
import { PGDATA } from "../../test/fixtures/databases/postgres.ts";
import type { Lab } from "../../test/fixtures/servers/lab.ts";
import type { Server } from "../../test/fixtures/servers/server.ts";
import { say } from "../runtime/machine.ts";
import { openRecipe } from "./recipe.ts";
import { fileOf, median, PLAIN_POSTGRES } from "./cuts.ts";

/** Shares of a plain volume's rate. */
const GOAL = { commits: 0.6, sequential: 0.3 } as const;
const ROUNDS = 3;
const IDLE = { jobs: 10, ms: 30_000 } as const;

async function ratesOf({ laptop }: Lab, job: string): Promise<readonly number[]> {
  const run = (command: string): Promise<string> =>
    laptop.sh(`orch exec --user postgres ${job}.db sh -c '${command}' 2>&1`);
  const rates: number[] = [];
  for (const clients of [1, 8])
    rates.push(Number(/tps = (\d+)/.exec(await run(`pgbench -nN -c ${clients} -T 5`))?.[1]));
  // The recipe replicates no file, so a file's rate would say nothing about it.
  if (job === "recipe") return rates;
  const dd = await run(`cd ${PGDATA}; dd if=/dev/zero of=f bs=1M count=256 conv=fsync; rm f`);
  return [...rates, (256 * 1.048_576) / Number(/copied, ([\d.]+) s/.exec(dd)?.[1])];
}

/** The databases take turns, so that all meet the same state of the machine. */
export async function measureSpeed(lab: Lab): Promise<boolean> {
  const jobs = ["plain", "mirrored", "recipe"] as const;
  for (const job of jobs) {
    const file = fileOf(PLAIN_POSTGRES, job === "mirrored");
    await (job === "recipe"
      ? openRecipe(lab)
      : lab.laptop.sh(`orch run --name ${job} -`, file, 900));
    await lab.laptop.sh(`until orch exec ${job}.db pg_isready -qh 127.0.0.1; do sleep 1; done
      orch exec --user postgres ${job}.db pgbench -iqs 5`);
  }
  const rounds = jobs.map((): (readonly number[])[] => []);
  for (let round = 0; round < ROUNDS; round++)
    for (const [at, job] of jobs.entries()) rounds[at]?.push(await ratesOf(lab, job));
  const [plain = [], own = [], recipe = []] = rounds.map((all) =>
    [0, 1, 2].map((at) => median(all.map((rates) => rates[at] ?? NaN))),
  );
  const shares = own.map((rate, at) => rate / (plain[at] ?? NaN));
  for (const [at, what] of ["commits/s, 1 client", "commits/s, 8 clients", "MB/s"].entries())
    say(
      `${what}: plain ${plain[at]?.toFixed(0)}, mirrored ${own[at]?.toFixed(0)} (${shares[at]?.toFixed(2)}), recipe ${at < 2 ? recipe[at]?.toFixed(0) : "none"}`,
    );
  for (const job of jobs) await lab.laptop.sh(`orch down ${job} --volumes --yes`);
  return (shares[1] ?? 0) >= GOAL.commits && (shares[2] ?? 0) >= GOAL.sequential;
}

/** Returns the KiB and the clock ticks of the processes that match, on all servers together. */
async function usageOf(servers: readonly Server[], pattern: string): Promise<readonly number[]> {
  const script = `for pid in $(pgrep -f '${pattern}'); do
    echo $(awk '/^Pss:/ { print $2 }' /proc/$pid/smaps_rollup) $(awk '{ print $14 + $15 }' /proc/$pid/stat)
  done`;
  const lines = (await Promise.all(servers.map((server) => server.sh(script)))).join("\n");
  const rows = lines.split("\n").map((line) => line.split(" ").map(Number));
  return [0, 1].map((at) => sum(rows.map((row) => row[at] ?? 0)));
}

export async function measureIdle(lab: Lab): Promise<void> {
  const service = { image: "debian:13-slim", command: "sleep infinity", init: true };
  const jobs = Array.from({ length: IDLE.jobs }, (_, at) => `idle${at}`);
  const patterns = { helpers: "[/]run/orch-mirrors/", nodes: "[n]ode start|[d]ist/bundle/node" };
  const read = (): Promise<(readonly number[])[]> =>
    Promise.all(Object.values(patterns).map((pattern) => usageOf(lab.servers, pattern)));
  const show = async (when: string): Promise<void> => {
    const before = await read();
    await delay(IDLE.ms);
    for (const [at, [kib = 0, ticks = 0]] of (await read()).entries()) {
      const percent = (ticks - (before[at]?.[1] ?? 0)) / (IDLE.ms / 1_000);
      const name = Object.keys(patterns)[at];
      say(`${when}: ${name} ${(kib / 1024).toFixed(0)} MiB, ${percent.toFixed(1)} % of a core`);
    }
  };
  await show("No job");
  for (const job of jobs)
    await lab.laptop.sh(
      `orch run --name ${job} -`,
      fileOf({ ...service, volumes: ["data:/data"] }),
      900,
    );
  for (const job of jobs) await mirrored(lab, `${job}_data`);
  await show(`${IDLE.jobs} mirrored jobs`);
}
