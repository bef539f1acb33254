import type Docker from "dockerode";
import { z } from "zod";
import { mapParallel } from "../../io/parallel.ts";
import { sum } from "../../lib/collections.ts";
import type { TaskId } from "../../state/ids.ts";
import type { TaskUsage } from "../engine.ts";
import { CALL_MS, statusOf, withTimeout } from "./client.ts";

/**
 * How many containers are measured at the same time. This is so high because engines before Docker
 * 25 answer all waiting questions together, only once a second.
 */
const PARALLEL = 512;

const count = z.number().default(0);

/** The parts of the engine's answer that are used. Most are missing if a container does not run. */
const answerSchema = z.object({
  read: z.string(),
  cpu_stats: z.object({ cpu_usage: z.object({ total_usage: count }) }),
  memory_stats: z.object({
    usage: z.number().optional(),
    limit: count,
    stats: z.record(z.string(), z.number()).default({}),
  }),
  networks: z.record(z.string(), z.object({ rx_bytes: count, tx_bytes: count })).optional(),
  blkio_stats: z.object({
    io_service_bytes_recursive: z.array(z.object({ op: z.string(), value: z.number() })).nullish(),
  }),
  pids_stats: z.object({ current: z.number().optional() }).default({}),
});

interface TaskContainer {
  readonly task: TaskId;
  readonly container: Docker.Container;
}

/** Measures containers. Leaves out those that do not run. Throws the client's errors. */
export async function measure(containers: readonly TaskContainer[]): Promise<TaskUsage[]> {
  const found = await mapParallel(containers, PARALLEL, usageOf);
  return found.filter((usage) => usage !== null);
}

/** Measures a container. Returns null if it does not run. */
async function usageOf({ container, task }: TaskContainer): Promise<TaskUsage | null> {
  let answer: unknown;
  try {
    answer = await withTimeout(CALL_MS, () => container.stats({ stream: false, "one-shot": true }));
  } catch (error) {
    if (statusOf(error) === 404) return null;
    throw error;
  }
  const { read, cpu_stats, memory_stats, networks, blkio_stats, pids_stats } =
    answerSchema.parse(answer);
  const { usage, limit, stats } = memory_stats;
  if (usage === undefined) return null;
  // As `docker stats` does, leave out the part of the file cache that the kernel would free first.
  // The first name is that of control groups version 1.
  const cache = stats["total_inactive_file"] ?? stats["inactive_file"] ?? 0;
  const devices = blkio_stats.io_service_bytes_recursive ?? [];
  const moved = (op: string): number =>
    sum(devices.map((device) => (device.op.toLowerCase() === op ? device.value : 0)));
  const interfaces = networks === undefined ? null : Object.values(networks);
  return {
    task,
    atMs: Date.parse(read),
    cpuMs: cpu_stats.cpu_usage.total_usage / 1e6,
    memoryBytes: Math.max(0, usage - cache),
    memoryLimitBytes: limit,
    networkRxBytes: interfaces === null ? null : sum(interfaces.map((each) => each.rx_bytes)),
    networkTxBytes: interfaces === null ? null : sum(interfaces.map((each) => each.tx_bytes)),
    blockReadBytes: moved("read"),
    blockWriteBytes: moved("write"),
    processes: pids_stats.current ?? null,
  };
}
