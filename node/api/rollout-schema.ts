import { z } from "zod";
import type { RolloutView } from "../core/views/rollout-types.ts";

export const rolloutViewSchema: z.ZodType<RolloutView> = z
  .object({
    kind: z.enum(["update", "rollback"]),
    state: z.enum(["running", "paused", "done"]),
    version: z.int().min(0).describe("The version of the job that started it"),
    updated: z.int().min(0).describe("How many slots have that version"),
    message: z.string().describe("How far it has come, and what it waits for"),
    failure: z
      .string()
      .nullable()
      .describe("The latest failure, or the one that caused an automatic rollback"),
  })
  .describe("The last update or rollback; absent if the service had none or is stopped");
