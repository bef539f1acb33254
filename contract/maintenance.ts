import { z } from "zod";
import type { DataOf } from "../state/schemas/data.ts";

export const drainSchema = z.object({
  node: z.string(),
  name: z.string(),
  availability: z.enum(["active", "cordoned", "draining"]),
  tasks: z.array(
    z.object({
      task: z.string(),
      slot: z.string(),
      step: z
        .enum(["moves", "stops", "finishes", "last", "stays"])
        .describe("A batch task finishes, a global one stops last, one that cannot move stays"),
      message: z.string().describe("Why the task stays, or what its replacement does"),
      hasFailed: z.literal(true).optional().describe("Set if its replacement cannot run"),
    }),
  ),
  leftBehind: z
    .array(
      z.object({
        task: z.string(),
        slot: z.string(),
        data: z.array(z.string()).describe("In words"),
        isMisplaced: z.boolean().describe("The task's constraints no longer hold on the node"),
      }),
    )
    .optional()
    .describe("Anonymous volumes and files that stay on the node when a task moves away"),
});
export interface DrainView extends DataOf<typeof drainSchema> {}
export type DrainTaskView = DrainView["tasks"][number];
export type LeftBehindView = NonNullable<DrainView["leftBehind"]>[number];

export const rebalanceSchema = z.object({
  moves: z.array(
    z.object({
      task: z.string(),
      slot: z.string(),
      from: z.string(),
      to: z.string().describe("The node that the scheduler would choose now"),
    }),
  ),
  moving: z.array(z.string()).describe("The tasks that an earlier rebalance is still moving"),
  failed: z
    .array(z.object({ task: z.string(), slot: z.string(), message: z.string() }))
    .optional()
    .describe("The tasks whose last move has failed"),
});
export interface RebalanceView extends DataOf<typeof rebalanceSchema> {}
