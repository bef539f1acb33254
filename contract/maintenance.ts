import { z } from "zod";
import type { DataOf } from "../state/schemas/data.ts";
import { MAX_REBALANCE_MOVES } from "../state/tasks/maintenance.ts";
import { shape } from "./common.ts";
import { EMPTY_BODY, NAME_SCHEMA, nodeParams, READ_QUERY } from "./input.ts";
import { one, read, write } from "./route.ts";

export const drainSchema = shape("Drain", {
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

export const rebalanceSchema = shape("Rebalance", {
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

export const MAINTENANCE_ROUTES = {
  drainNode: write({
    method: "POST",
    path: "/v1/nodes/{id}/drain",
    summary: "Begins to move the tasks of a node to other nodes, and keeps new tasks away",
    params: nodeParams,
    body: z
      .strictObject({
        force: z.boolean().optional().describe("Stop the tasks that cannot move"),
        withData: z
          .boolean()
          .optional()
          .describe("Move its data too. `version` in the answer is the `index` of the moves"),
      })
      .nullish(),
    faults: ["not-found", "conflict", "too-old"],
  }),
  getDrain: read({
    path: "/v1/nodes/{id}/drain",
    summary: "Lists the tasks that are still on a node, and what a drain does with each",
    params: nodeParams,
    answer: one(drainSchema),
  }),
  cordonNode: write({
    method: "POST",
    path: "/v1/nodes/{id}/cordon",
    summary: "Keeps new tasks away from a node; its tasks stay",
    params: nodeParams,
    body: EMPTY_BODY,
    faults: ["not-found", "conflict"],
  }),
  uncordonNode: write({
    method: "POST",
    path: "/v1/nodes/{id}/uncordon",
    summary: "Ends a cordon or a drain, so that the node takes new tasks again",
    params: nodeParams,
    body: EMPTY_BODY,
    faults: ["not-found", "conflict"],
  }),
  planRebalance: read({
    path: "/v1/rebalance",
    summary: "Lists the moves that would spread the tasks more evenly; changes nothing",
    query: READ_QUERY.extend({ job: NAME_SCHEMA.optional() }),
    answer: one(rebalanceSchema),
    faults: ["not-found", "no-manager"],
  }),
  rebalance: write({
    method: "POST",
    path: "/v1/rebalance",
    summary: "Begins to move the tasks of a rebalance plan",
    body: z.strictObject({ tasks: z.array(NAME_SCHEMA).max(MAX_REBALANCE_MOVES) }),
  }),
};
