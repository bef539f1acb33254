import { z } from "zod";
import type { DataOf } from "../state/schemas/data.ts";
import { upgradeSchema } from "../state/schemas/upgrade.ts";
import { count, time } from "./common.ts";

export const eventSchema = z.object({
  index: count.describe("The log entry that caused the event"),
  nth: count.describe("The number of the event among those of its log entry, from 1"),
  time,
  type: z
    .enum(["task", "node", "job", "config", "secret", "cluster"])
    .describe("Later versions may add types"),
  job: z.string().nullable(),
  service: z.string().nullable(),
  slot: z.string().nullable(),
  task: z.string().nullable(),
  node: z.string().nullable(),
  config: z.string().nullable().describe("The name of the config or secret"),
  from: z
    .string()
    .nullable()
    .describe("The state before; null if it did not change or there was none"),
  to: z.string().nullable().describe("The state after; null if it did not change"),
  message: z.string(),
});
export interface EventView extends DataOf<typeof eventSchema> {}

/** The state of a node's copy of the log. */
export const logSchema = z.object({
  baseIndex: count.describe(
    "The last entry that was removed from the log, because a snapshot replaces it",
  ),
  entries: count.describe("Number of entries in the log"),
  snapshotIndex: count.describe("0 if there is no snapshot"),
  snapshotAt: time.nullable().describe("Null if the snapshot is older than the process"),
  featureLevel: count,
  voters: z.array(z.string()).describe("Names of the voters"),
  transferee: z.string().nullable().describe("The node that leadership is being transferred to"),
  followers: z
    .array(
      z.object({
        raftId: count,
        name: z.string(),
        votes: z.boolean(),
        match: count.describe("The last log index that the node has confirmed"),
        state: z.enum(["probe", "replicate", "snapshot"]),
        active: z
          .boolean()
          .describe("Whether the manager heard from the node within the last election timeout"),
      }),
    )
    .describe("On the manager: the other nodes that hold the log"),
});
export interface LogView extends DataOf<typeof logSchema> {}
export type FollowerView = LogView["followers"][number];

/** Many nodes went down at once, so their tasks are not replaced for some minutes. */
export const massFailureHoldSchema = z.object({
  down: count.describe("Nodes that went down together and are still down"),
  nodes: count.describe("Number of nodes in the cluster before that"),
  held: count.describe("Tasks that are not replaced yet because of the hold"),
  since: time.describe("When the first of these nodes went down"),
  until: time.describe(
    "The latest end of the hold; it ends earlier if enough nodes are back or an operator releases it",
  ),
});
export interface MassFailureHoldView extends DataOf<typeof massFailureHoldSchema> {}

export const clusterSchema = z.object({
  id: z.string(),
  manager: z.string().nullable(),
  term: count,
  commitIndex: count,
  voters: z.array(z.string()),
  standbys: z.array(z.string()),
  nodes: count,
  nodesReady: count,
  jobs: count,
  tasksRunning: count,
  tasksPending: count,
  quorum: z.boolean().describe("Whether the manager can reach a majority of the voters"),
  massFailureHold: massFailureHoldSchema
    .nullable()
    .describe("Present if too many nodes went down together; null otherwise"),
  log: logSchema,
  version: z.string(),
  upgrade: upgradeSchema
    .nullish()
    .describe(
      "Present while an upgrade is not finalized; absent in a stale answer, and if the manager runs release 0.1.0",
    ),
});
export interface ClusterView extends DataOf<typeof clusterSchema> {}

export const transferSchema = z.object({
  from: z.string().describe("The manager before the transfer"),
  manager: z.string().describe("The manager now"),
  changed: z.boolean().describe("False if the requested node was the manager already"),
});
export interface TransferView extends DataOf<typeof transferSchema> {}

/** One line of a backup. docs/guides/recovery.md describes the format. */
export const backupLineSchema: z.ZodType = z
  .looseObject({})
  .describe(
    "The first line describes the backup (orchBackup, clusterId, index, time, orchVersion, secretsSalt), and the last line has the fields lines and sha256. A line with a fault means that the backup is incomplete",
  );
