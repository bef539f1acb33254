import { z } from "zod";
import type { TaskStatsView } from "../core/views/types.ts";

const grown = z
  .number()
  .nullable()
  .describe("Since the task's start; null if its engine does not count it");

export const taskStatsSchema: z.ZodType<TaskStatsView> = z.object({
  task: z.string(),
  slot: z.string(),
  node: z.string().nullable(),
  nodeName: z.string().nullable(),
  usage: z
    .object({
      atMs: z.number().describe("When the task was measured, by any clock; compare two answers"),
      cpuMs: z.number().describe("CPU time since the task's start"),
      memoryBytes: z.number(),
      memoryLimitBytes: z.number().describe("The limit, or the machine's memory without one"),
      networkRxBytes: grown,
      networkTxBytes: grown,
      blockReadBytes: grown,
      blockWriteBytes: grown,
      processes: z.number().nullable(),
    })
    .nullable()
    .describe("Null if the task could not be measured"),
  message: z.string().describe("Why there is no usage"),
});
