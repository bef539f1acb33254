import { z } from "zod";
import type { DataOf } from "../state/schemas/data-of.ts";
import { MAX_REBALANCE_MOVES } from "../state/tasks/maintenance.ts";
import { count, shape } from "./common.ts";
import { conditionSchema } from "./conditions.ts";
import { EMPTY_BODY, NAME_SCHEMA, nodeParams, READ_QUERY } from "./input.ts";
import { listOf, one, read, write } from "./route.ts";
import { operationSchema } from "./data/volume-data.ts";
import { REBOOT_PHASES, rebootTermsSchema } from "../state/schemas/nodes/reboot.ts";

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
  mirrored: z
    .array(z.object({ name: z.string(), to: z.string().describe("The name of the mirror's node") }))
    .optional()
    .describe("The volumes that go on at their mirror, if the node is drained or leaves"),
  missingCopies: z
    .array(
      operationSchema.shape.volumes.element.omit({ isCovered: true }).extend({
        copies: count.describe("How many are on other nodes that are up and not drained"),
        wanted: count,
        isComing: z.boolean().describe("A new copy is due or under way"),
        ...conditionSchema.pick({ summary: true, cause: true, remedy: true }).shape,
      }),
    )
    .describe("The volumes that lack copies or a mirror without this node"),
});
export interface DrainView extends DataOf<typeof drainSchema> {}
export type DrainTaskView = DrainView["tasks"][number];
export type MissingCopyView = DrainView["missingCopies"][number];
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
  crowded: z
    .array(z.string())
    .optional()
    .describe("The services whose replicas share a node, and stay with their anonymous volumes"),
});
export interface RebalanceView extends DataOf<typeof rebalanceSchema> {}

export const rebootSchema = shape("Reboot", {
  node: z.string(),
  name: z.string(),
  index: z.int().describe("The `version` in the answer to the request"),
  phase: z.enum(REBOOT_PHASES).describe("`booted` lasts until health has returned"),
  message: z.string().describe("What it waits for, or why it has failed"),
});
export interface RebootView extends DataOf<typeof rebootSchema> {}

export const rebootPlanSchema = shape("RebootPlan", {
  node: z.string(),
  name: z.string(),
  turn: z
    .int()
    .nullable()
    .describe("Its place in the expected order, from 1. Null if it is not among `nodes`"),
  obstacle: z
    .object({ reason: z.string(), yieldsToForce: z.boolean() })
    .nullable()
    .describe("Why a request is refused now"),
  delay: z.string().nullable().describe("Why its turn would not begin now"),
  runs: z
    .array(z.string())
    .describe("The batch services at work there. Its turn waits `limitMs` for them at most"),
  pauses: z
    .array(z.object({ service: z.string(), reason: z.string() }))
    .describe("What does not serve at some time of the reboot: services, or `The ingress`"),
});
export interface RebootPlanView extends DataOf<typeof rebootPlanSchema> {}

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
    faults: ["not-found", "conflict"],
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
  planReboots: read({
    path: "/v1/reboots/plan",
    summary: "Says for each node what a reboot of its machine would cost; changes nothing",
    query: READ_QUERY.extend({
      nodes: z
        .string()
        .min(1)
        .optional()
        .describe("The names or ids that would reboot, with commas. Default: all"),
    }),
    answer: listOf(rebootPlanSchema),
    faults: ["not-found", "no-manager"],
  }),
  rebootNodes: write({
    method: "POST",
    path: "/v1/reboots",
    summary: "Begins to reboot machines one by one. A request that is under way changes nothing",
    body: z.strictObject({
      nodes: z.array(z.string()).min(1).describe("Names or ids"),
      force: z.boolean().optional().describe("Begin despite obstacles that yield to force"),
      limitMs: rebootTermsSchema.shape.limitMs.describe(
        "How long a node may wait for its turn, take to boot, and then take to be healthy",
      ),
    }),
    faults: ["not-found", "conflict"],
  }),
  listReboots: read({
    path: "/v1/reboots",
    summary: "Lists the last requested reboot of each node",
    answer: listOf(rebootSchema),
    faults: ["no-manager"],
  }),
  cancelReboots: write({
    method: "POST",
    path: "/v1/reboots/cancel",
    summary: "Cancels the reboots that have not begun",
    body: EMPTY_BODY,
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
