import { parseArgs } from "node:util";
import { count, refuse } from "../arguments.ts";
import { row, say } from "../scale/report.ts";
import { measureCommits } from "./commits.ts";
import { measureDecisions, warmUp } from "./decisions.ts";

const NODES_MIN = 1000;

/** How many times more slowly unique services may be placed than jobs of 1,000. */
const GOAL = { ratio: 10, nodes: 5000 } as const;

const NOTES = `
Rates are placements per second. The first four count the time of whole passes, without applying plans.
spread: jobs of 1,000 over zones and racks, with affinity and max_replicas_per_node.
mixed: single services with constraints, of 64 classes in turn. unique: each of a new class.
ratio: jobs of 1,000 to unique. The goal is at most ${GOAL.ratio}, on up to ${GOAL.nodes} nodes.
one: a whole pass for one new service beside 10,000 jobs.
committed: jobs of 1,000 through Raft on three processes with real disks. The workers are only records.`;

function cpuMs(): number {
  // Without this call, Linux reports the time of the thread as it was at the last tick.
  process.cpuUsage();
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1000;
}

/** Measures how fast tasks are placed. On a busy machine, `--cpu` times the passes by CPU time. */
export async function measureThroughput(args: readonly string[]): Promise<void> {
  const flag = { type: "boolean", default: false } as const;
  const sizes = { type: "string", default: "1000,5000,10000" } as const;
  const options = { nodes: sizes, json: flag, cpu: flag, "no-raft": flag };
  const { values } = parseArgs({ args: [...args], options });
  const counts = values.nodes.split(",").map((word) => count(word, "--nodes"));
  if (Math.min(...counts) < NODES_MIN) refuse(`--nodes: the tasks need ${NODES_MIN} nodes or more`);
  warmUp();
  const results = [];
  const rates = ["jobs of 1,000", "spread", "mixed", "unique", "ratio"];
  if (!values.json) row("nodes", ...rates, "one, p50 / p99 ms", "committed", "its CPU, µs each");
  for (const nodes of counts) {
    const made = measureDecisions(nodes, values.cpu ? cpuMs : () => performance.now());
    const commits = values["no-raft"] ? null : await measureCommits(nodes);
    const ratio = Math.round((made.largePerS * 10) / made.uniquePerS) / 10;
    const meetsGoal = nodes > GOAL.nodes ? null : ratio <= GOAL.ratio;
    results.push({ nodes, ...made, ratio, meetsGoal, ...commits });
    if (values.json) continue;
    const one = `${made.oneP50Ms.toFixed(1)} / ${made.oneP99Ms.toFixed(1)}`;
    const raft = [commits?.committedPerS ?? "-", commits?.committedCpuMicros ?? "-"];
    const verdict = meetsGoal === null ? ratio : `${ratio}, ${meetsGoal ? "met" : "missed"}`;
    const perS = [made.largePerS, made.spreadPerS, made.mixedPerS, made.uniquePerS];
    row(nodes, ...perS, verdict, one, ...raft);
  }
  say(values.json ? JSON.stringify(results) : NOTES);
}
