import { present } from "../../lib/assert.ts";
import type { NodeStatus } from "../consensus/messages.ts";
import { cpuMicros, Processes } from "../consensus/processes.ts";
import { startOrch } from "../consensus/systems.ts";

const LIMIT_S = 300;
const JOBS = 30;

export interface Commits {
  readonly committedPerS: number;
  /** The CPU time of all three processes for one placement. */
  readonly committedCpuMicros: number;
}

/** Measures from the submission of jobs of 1,000 until their last placement is committed. */
export async function measureCommits(workers: number): Promise<Commits> {
  const processes = new Processes(null, LIMIT_S);
  try {
    const { nodes, pids } = await startOrch(processes);
    const all = await Promise.all(nodes.map((node) => node.ask<NodeStatus>({ kind: "status" })));
    const manager = present(nodes[all.findIndex(({ leads }) => leads)], "one node manages");
    await manager.ask({ kind: "admit", workers }, LIMIT_S * 1000);
    const [startMs, startMicros] = [performance.now(), cpuMicros(pids)];
    const placed = await manager.ask<number>({ kind: "place", jobs: JOBS }, LIMIT_S * 1000);
    return {
      committedPerS: Math.round((placed * 1000) / (performance.now() - startMs)),
      committedCpuMicros: Math.round((cpuMicros(pids) - startMicros) / placed),
    };
  } finally {
    processes.end();
  }
}
