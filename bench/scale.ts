import { parseArgs } from "node:util";
import { loadavg } from "node:os";
import { present } from "../lib/assert.ts";
import { bound } from "../test/fixtures/process-cluster.ts";
import { count, refuse } from "./arguments.ts";
import { measureProcesses } from "./scale/processes.ts";
import { type ScaleResult, report, say } from "./scale/report.ts";
import { form, type SceneLoss, lose, quiet, Victims } from "./scale/scenes.ts";
import { ScaleWorld } from "./scale/world.ts";

/**
 * Measures the cost and speed of clusters of different sizes:
 *
 *     node bench/scale.ts [--nodes 10,30,100,300,1000]
 *     node bench/scale.ts --processes 20,100 [--orch PATH] [--logs FOLDER]
 *
 * Runs whole nodes in virtual time, with the real bytes of their messages: at rest, while almost
 * all join at once, and after failures. The CPU time is that of the core and of encoding messages,
 * without libp2p and the kernel. Virtual time does not wait for the CPU. So a manager that needs a
 * second of CPU time for each second of virtual time is too slow, even if all other results are
 * good.
 *
 * `--processes` starts real nodes from the bundle on loopback instead, with a hundred tasks of the
 * memory driver each. That needs Linux and /usr/bin/setpriv. `--orch` runs an installed orch instead,
 * and `--logs` keeps the logs of the nodes.
 */
const OPTIONS = {
  nodes: { type: "string", default: "10,30,100,300,1000" },
  processes: { type: "string" },
  orch: { type: "string" },
  logs: { type: "string" },
} as const;

/** With fewer nodes, too few are without the log. */
const FEWEST = 10;
const LIMIT_MS = 1_800_000;
/**
 * The number of nodes that the benchmark kills to measure the loss of a single node. It kills them
 * at the same time, because with a thousand nodes it would take too long to simulate one failure
 * after the other.
 */
const SINGLE = 3;
const MANAGER_LOSSES = 2;
/**
 * How long to look for false alarms after a few nodes or a tenth of all nodes failed. With 0, the
 * measurement ends as soon as the tasks of the failed nodes are replaced.
 */
const ALARM_MS = { few: 0, tenth: 8_000 };

const { values } = parseArgs({ options: OPTIONS });
bound(LIMIT_MS);
if (values.processes === undefined) await run(sizesOf(values.nodes, "--nodes"));
else await measureProcesses(sizesOf(values.processes, "--processes"), values);
process.exit(0);

function sizesOf(list: string, flag: string): number[] {
  const sizes = list.split(",").map((word) => count(word, flag));
  if (sizes.some((size) => size < FEWEST)) refuse(`${flag}: a cluster needs ${FEWEST} nodes here`);
  return sizes;
}

async function run(sizes: readonly number[]): Promise<void> {
  const all: ScaleResult[] = [];
  for (const nodes of sizes) {
    const measured = await measure(nodes);
    all.push(measured);
    const [load = 0] = loadavg();
    process.stderr.write(
      `${nodes} nodes: ${measured.tookS.toFixed(0)} s, load ${load.toFixed(1)}\n`,
    );
  }
  say(`Node ${process.version}, real core, virtual time, 1-2 ms each way, 2-5 ms a sync`);
  report(all);
}

async function measure(nodes: number): Promise<ScaleResult> {
  const startMs = performance.now();
  const world = new ScaleWorld();
  const progress = (what: string): void => {
    const s = ((performance.now() - startMs) / 1000).toFixed(0);
    process.stderr.write(`${nodes} nodes: ${what} after ${s} s\n`);
  };
  const joins = await form(world, nodes);
  progress(`joined, ${JSON.stringify(joins)}`);
  const traffic = await quiet(world);
  progress(`measured at rest, ${JSON.stringify(traffic)}`);
  const losses = new Map<string, readonly SceneLoss[]>();
  const victims = new Victims(world);
  for (const how of ["reset", "silent"] as const) {
    const word = how === "reset" ? "stream reset" : "silent";
    losses.set(`${SINGLE} nodes, ${word}`, [
      await lose(world, victims.take(SINGLE), how, ALARM_MS.few),
    ]);
    const managers: SceneLoss[] = [];
    for (let i = 0; i < MANAGER_LOSSES; i++) {
      const manager = present(world.manager(), "somebody manages");
      managers.push(await lose(world, [manager], how, ALARM_MS.few));
    }
    losses.set(`the manager's node, ${word}`, managers);
    progress(`lost single ones (${word}), ${JSON.stringify([...losses])}`);
    const tenth = victims.take(Math.floor(nodes / 10));
    losses.set(`a tenth, ${word}`, [await lose(world, tenth, how, ALARM_MS.tenth)]);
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
