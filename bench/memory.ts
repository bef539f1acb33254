import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { present } from "../lib/assert.ts";
import type { NodeProcess } from "../test/fixtures/node-process.ts";
import { bound, ProcessCluster } from "../test/fixtures/process-cluster.ts";
import { count } from "./arguments.ts";
import { install } from "./installation.ts";
import { burst, churn } from "./memory/loads.ts";
import { heading, row } from "./network/table.ts";
import { say } from "./runtime/machine.ts";

/**
 * Measures whether the memory of three nodes comes back after a busy hour, and after a burst of
 * writes. They run from the bundle, and their tasks are processes. Fails if the goal is missed.
 *
 *     npm run bench:memory -- [--minutes 60] [--writes 40000] [--settle 90] [--orch COMMAND]
 */
const GOAL = 1.2;

const { values } = parseArgs({
  options: {
    minutes: { type: "string", default: "60" },
    writes: { type: "string", default: "40000" },
    settle: { type: "string", default: "90" },
    orch: { type: "string" },
  },
});
const churnMs = count(values.minutes, "--minutes") * 60_000;
const writes = count(values.writes, "--writes");
const settleMs = count(values.settle, "--settle") * 1_000;
bound(churnMs + 3 * settleMs + 900_000);

const launcher = values.orch ?? (await install());
const plan = { nodes: 3, flags: [], parent: null, places: null, docker: null, launcher };
const { nodes } = await ProcessCluster.start(plan);

/** The resident memory of a node, and the part of it that is not from files, such as Node.js. */
interface Size {
  readonly residentMib: number;
  readonly ownMib: number;
}

function sizeOf({ pid }: NodeProcess): Size {
  const status = readFileSync(`/proc/${pid}/status`, "latin1");
  const mib = (field: RegExp): number => Number(field.exec(status)?.[1]) / 1_024;
  return { residentMib: mib(/VmRSS:\s*(\d+)/), ownMib: mib(/RssAnon:\s*(\d+)/) };
}

function show(label: string, sizes: readonly Size[]): void {
  row(label, ...sizes.map((size) => `${size.residentMib.toFixed(0)} (${size.ownMib.toFixed(0)})`));
}

async function term(): Promise<number> {
  const views = await Promise.all(nodes.map((node) => node.raft(10_000)));
  return Math.max(...views.map((view) => view?.term ?? Number.NaN));
}

/** Runs a load and waits. Returns the largest ratio of a node's size to its quiet size. */
async function measure(name: string, load: () => Promise<void>): Promise<number> {
  let peak = nodes.map(sizeOf);
  const sampler = setInterval(() => {
    peak = nodes
      .map(sizeOf)
      .map((size, at) => (peak[at] && peak[at].ownMib > size.ownMib ? peak[at] : size));
  }, 250);
  const startMs = performance.now();
  await load();
  clearInterval(sampler);
  show(`${name}, for ${((performance.now() - startMs) / 1_000).toFixed(0)} s: peak`, peak);
  await sleep(settleMs);
  const after = nodes.map(sizeOf);
  show(`  ${settleMs / 1_000} s later`, after);
  return Math.max(...after.map((size, at) => growthOf(present(quiet[at], "it was quiet"), size)));
}

/** The kernel may take pages of files away, which must not hide that the node's own have grown. */
function growthOf(before: Size, after: Size): number {
  const keptMib = before.residentMib + after.ownMib - before.ownMib;
  return Math.max(after.residentMib, keptMib) / before.residentMib;
}

await sleep(settleMs);
const [quiet, firstTerm] = [nodes.map(sizeOf), await term()];
heading("resident MiB (of these, not from files)", ...nodes.map(({ name }) => name));
show("quiet", quiet);
const ratios = new Map<string, number>();
if (churnMs > 0) ratios.set("deploys", await measure("deploys", () => churn(nodes, churnMs)));
if (writes > 0)
  ratios.set("a burst", await measure(`${writes} writes`, () => burst(nodes, writes)));
const elections = (await term()) - firstTerm;
say(`\nelections: ${elections}`);
for (const [name, ratio] of ratios) {
  const verdict = ratio <= GOAL ? "met" : "MISSED";
  say(`${verdict}: at most ${GOAL} x the quiet size after ${name} (${ratio.toFixed(2)} x)`);
}
process.exit(elections === 0 && ratios.values().every((ratio) => ratio <= GOAL) ? 0 : 1);
