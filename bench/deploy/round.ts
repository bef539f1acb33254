import { join } from "node:path";
import { createInterface } from "node:readline";
import { sum } from "../../lib/collections.ts";
import type { Machine } from "../../test/fixtures/machine.ts";
import type { Machines } from "../../test/fixtures/machines.ts";
import { type Contender, PORT, REPLICAS } from "./contenders.ts";
import { STEP_S } from "./site.ts";

const TICKS_PER_SECOND = 100;
/** A line for each process: its name, and its ticks with those of its ended children. */
const TICKS = String.raw`cat /proc/[0-9]*/stat 2>/dev/null | tr -d '()' |
  awk '{ print $2, $(NF-38) + $(NF-37) + $(NF-36) + $(NF-35) }'`;

/** The seconds from the user's first command. */
export interface Round {
  /** Until a server has the image and has created a container of it. */
  readonly createdS: number;
  readonly firstPageS: number;
  readonly allPagesS: number;
  /** Processor time by program, until the command has ended. */
  readonly cpuS: ReadonlyMap<string, number>;
}

/** Changes one line of the shop's page, and deploys it. */
export async function deployOnce(
  machines: Machines,
  contender: Contender,
  prelude: string,
  version: number,
): Promise<Round> {
  const laptop = machines.client;
  const title = `Version-${version}-of-the-shop`;
  await laptop.sh(`sed -i 's|<h1>.*</h1>|<h1>${title}</h1>|' app/web.py; sync`, "", STEP_S);
  const urls = machines.all.map(({ host }) => `http://${host}:${PORT}/`).join(" ");
  const visitor = join(import.meta.dirname, "visitor.ts");
  const { stdout } = laptop.spawn(`node ${visitor} ${title} ${REPLICAS} ${urls}`, STEP_S);
  const lines = createInterface({ input: stdout })[Symbol.asyncIterator]();
  await lines.next();
  const { script, compose } = contender.deploy(machines, version);
  const before = await cpuOf(machines);
  const beginMs = Date.now();
  const typed = `${prelude}; ${script}; awk '{ print $16 + $17 }' /proc/$$/stat`;
  const output = await laptop.sh(typed, JSON.stringify(compose), STEP_S);
  const after = await cpuOf(machines);
  const cpuS = new Map([...after].map(([name, s]) => [name, s - (before.get(name) ?? 0)]));
  cpuS.set("the commands", Number(output.split("\n").at(-1)) / TICKS_PER_SECOND);
  const since = (ms: number): number => (ms - beginMs) / 1_000;
  const pagesS = (await Array.fromAsync(lines)).map(Number).map(since);
  if (pagesS.length < REPLICAS) throw new Error(`${contender.name} serves no new page:\n${output}`);
  const createdMs = (await Promise.all(machines.all.map(creations))).flat();
  return {
    createdS: Math.min(...createdMs.map(since).filter((s) => s > 0)),
    firstPageS: Math.min(...pagesS),
    allPagesS: Math.max(...pagesS),
    cpuS,
  };
}

async function creations(machine: Machine): Promise<number[]> {
  const dates = await machine.sh("docker ps -q | xargs -r docker inspect -f '{{.Created}}'");
  return dates.split("\n").map(Date.parse);
}

async function usesOf(machine: Machine): Promise<(readonly [string, number])[]> {
  return (await machine.sh(TICKS)).split("\n").map((line) => {
    const [name, ticks] = line.split(" ");
    return [`${name} on ${machine.name}`, Number(ticks) / TICKS_PER_SECOND];
  });
}

async function cpuOf(machines: Machines): Promise<Map<string, number>> {
  const all = (await Promise.all([machines.client, ...machines.all].map(usesOf))).flat();
  const groups = Map.groupBy(all, ([name]) => name);
  return new Map([...groups].map(([name, uses]) => [name, sum(uses.map(([, s]) => s))]));
}
