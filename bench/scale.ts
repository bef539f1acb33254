import { parseArgs } from "node:util";
import { bound } from "../test/fixtures/process-cluster.ts";
import { count, refuse } from "./arguments.ts";
import { measureProcesses, SERVICES } from "./scale/processes.ts";
import { type ScaleResult, report, row, say } from "./scale/report.ts";
import { deploy, form, type SceneLoss, lose, quiet, restart, Victims } from "./scale/scenes.ts";
import { reportStarts } from "./scale/starts.ts";
import { ScaleWorld } from "./scale/world.ts";

/**
 * Measures the cost and speed of clusters of different sizes:
 *
 *     node bench/scale.ts [--nodes 10,30,100,300,1000] [--overlay]
 *     node bench/scale.ts --starts --nodes 500,5000
 *     node bench/scale.ts --processes 20,100 [--tasks 2000] [--batch 2] [--orch PATH] [--logs DIR]
 *
 * Runs whole nodes in virtual time, with the real bytes of their messages: at rest, while almost
 * all join at once, and after failures. The CPU time is that of the core and of encoding messages,
 * without libp2p and the kernel. Virtual time does not wait for the CPU. So a manager that needs a
 * second of CPU time for each second of virtual time is too slow, even if all other results are
 * good.
 *
 * `--starts` only lets all nodes join and restart, and shows who sends how many bytes.
 *
 * `--processes` starts real nodes from the bundle on loopback instead, with tasks of the memory
 * driver. It fails if a healthy node is declared down or degraded, or if a step does not end with
 * all tasks running. That needs Linux and /usr/bin/setpriv. `--batch` is the number of nodes that
 * start at once, `--orch` runs an installed orch, and `--logs` keeps the logs of the nodes.
 */
const OPTIONS = {
  nodes: { type: "string", default: "10,30,100,300,1000" },
  processes: { type: "string" },
  tasks: { type: "string", default: "2000" },
  batch: { type: "string", default: "2" },
  overlay: { type: "boolean", default: false },
  starts: { type: "boolean", default: false },
  orch: { type: "string" },
  logs: { type: "string" },
} as const;

/** With fewer nodes, too few are without the log. */
const FEWEST = 10;
const LIMIT_MS = 7_200_000;
/**
 * The number of nodes that the benchmark kills to measure the loss of a single node. It kills them
 * at the same time, because with a thousand nodes it would take too long to simulate one failure
 * after the other.
 */
const SINGLE = 3;
/**
 * How long to look for false alarms after a few nodes or a fifth of all nodes failed. With 0, the
 * measurement ends as soon as the tasks of the failed nodes are replaced.
 */
const ALARM_MS = { few: 0, fifth: 6_000 };

const { values } = parseArgs({ options: OPTIONS });
bound(LIMIT_MS);
if (values.processes !== undefined) await runProcesses(sizesOf(values.processes, "--processes"));
else if (values.starts) await reportStarts(sizesOf(values.nodes, "--nodes"), values.overlay);
else await run(sizesOf(values.nodes, "--nodes"));
process.exit(0);

function sizesOf(list: string, flag: string): number[] {
  const sizes = list.split(",").map((word) => count(word, flag));
  if (sizes.some((size) => size < FEWEST)) refuse(`${flag}: a cluster needs ${FEWEST} nodes here`);
  return sizes;
}

async function runProcesses(sizes: readonly number[]): Promise<void> {
  const [tasks, batch] = [count(values.tasks, "--tasks"), count(values.batch, "--batch")];
  if (tasks === 0 || tasks % SERVICES !== 0) refuse(`--tasks: give a multiple of ${SERVICES}`);
  if (batch === 0) refuse("--batch: at least one node must start at a time");
  const alarms = await measureProcesses(sizes, { ...values, tasks, batch });
  if (alarms === 0) return;
  say(`\nFailed: healthy nodes were declared down or degraded ${alarms} times`);
  process.exit(1);
}

async function run(sizes: readonly number[]): Promise<void> {
  const all: ScaleResult[] = [];
  for (const nodes of sizes) all.push(await measure(nodes));
  say(`\nNode ${process.version}, real core, virtual time, 1-2 ms each way, 2-5 ms a sync`);
  report(all);
}

async function measure(nodes: number): Promise<ScaleResult> {
  const startMs = performance.now();
  const world = new ScaleWorld(values.overlay);
  say(`\n${nodes} nodes, step by step, with what the manager sends and computes`);
  row("step", "virtual s", "nodes declared down", "messages", "MB", "CPU, s", "real s");
  const joins = await step(world, "join all at once", () => form(world, nodes));
  await step(world, "deploy", () => deploy(world, "app:1"));
  const traffic = await step(world, "do nothing", () => quiet(world));
  await step(world, "update", () => deploy(world, "app:2"));
  const losses = new Map<string, readonly SceneLoss[]>();
  const victims = new Victims(world);
  for (const how of ["reset", "silent"] as const) {
    const scenes = [
      [`${SINGLE} nodes`, () => victims.take(SINGLE), ALARM_MS.few],
      ["the manager's node", () => world.holders().slice(0, 1), ALARM_MS.few],
      ["a fifth", () => victims.take(Math.floor(nodes / 5)), ALARM_MS.fifth],
    ] as const;
    for (const [who, pick, alarmMs] of scenes) {
      const name = `${who}, ${how === "reset" ? "stream reset" : "silent"}`;
      losses.set(name, [await step(world, name, () => lose(world, pick(), how, alarmMs))]);
    }
    if (how === "reset") await step(world, "kill all, and start all", () => restart(world));
  }
  world.meter.end();
  const [first, last] = [joins.endMs, world.queue.nowMs].map((ms) => Math.floor(ms / 1000));
  const seconds = Array.from(
    { length: (last ?? 0) - (first ?? 0) },
    (_, i) => (first ?? 0) + 1 + i,
  );
  const gossips = seconds.map((second) => world.gossips.get(second) ?? 0);
  return { nodes, joins, traffic, losses, gossips, tookS: (performance.now() - startMs) / 1000 };
}

/** Prints a row about a step as soon as it has ended. */
async function step<T>(world: ScaleWorld, name: string, act: () => Promise<T>): Promise<T> {
  const read = (): number[] => {
    const { sent, sentBytes, cpuMs } = world.meter.managers;
    const downs = world.applied.filter(({ event }) => event.type === "node" && event.to === "down");
    const [virtualMs, realMs] = [world.queue.nowMs, performance.now()];
    return [virtualMs / 1e3, downs.length, sent, sentBytes / 1e6, cpuMs / 1e3, realMs / 1e3];
  };
  const before = read();
  const result = await act();
  row(name, ...read().map((value, i) => Number((value - (before[i] ?? 0)).toFixed(1))));
  return result;
}
