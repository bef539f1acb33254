import { setTimeout as delay } from "node:timers/promises";
import type { TaskStatsView } from "../../contract/tasks.ts";
import { submit } from "../../test/chaos/jobs.ts";
import { spawnOrch } from "../../test/fixtures/orch-process.ts";
import { cpuMicros, residentMib } from "../consensus/processes.ts";
import { composeFile, type Machine, say, talkingTo, timeUntil, WAIT_MS } from "./machine.ts";

/** A node lists its containers once a minute, so an idle node is watched for that long. */
const IDLE_MS = 60_000;
const WATCH_MS = 20_000;

/**
 * Prints the resource usage of a node without containers, with `scale` containers, and during `orch
 * stats`.
 */
export async function measureCrowd(machine: Machine, scale: number): Promise<void> {
  const { node, other, docker, cluster } = machine;
  const watch = async (what: string, forMs: number): Promise<void> => {
    const beforeMicros = cpuMicros([node.pid]);
    await delay(forMs);
    const percent = (cpuMicros([node.pid]) - beforeMicros) / forMs / 10;
    say(`${what}: ${percent.toFixed(1)} % of a core, ${residentMib([node.pid]).toFixed(0)} MiB`);
  };
  await watch("\nNo containers", WATCH_MS);
  const tookMs = await timeUntil(docker, "start", scale, () =>
    submit(cluster, "crowd", composeFile({ scale })),
  );
  await watch(`${scale} containers (started in ${(tookMs / 1000).toFixed(0)} s), idle`, IDLE_MS);
  const beginMs = performance.now();
  const rows = await other.get<TaskStatsView[]>("/v1/stats", WAIT_MS);
  const measured = rows.filter(({ usage }) => usage !== null).length;
  const answerMs = (performance.now() - beginMs).toFixed(0);
  say(`Statistics through another node: ${measured} of ${rows.length} tasks in ${answerMs} ms`);
  const missing = rows.find(({ usage }) => usage === null);
  if (missing !== undefined) say(`${missing.slot}: ${missing.message}`);
  const stats = spawnOrch(["stats"], talkingTo(node), "pipe", node.plan.launcher);
  stats.stdout?.resume();
  stats.stderr?.resume();
  await watch(`${scale} containers, during orch stats`, WATCH_MS);
  stats.kill();
}
