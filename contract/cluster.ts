import { z } from "zod";
import { conditionSchema } from "./conditions.ts";
import type { DataOf } from "../state/schemas/data-of.ts";
import { upgradeSchema } from "../state/schemas/nodes/upgrade.ts";
import { count, named, shape, time, writeSchema } from "./common.ts";
import { backupKeySchema, EMPTY_BODY, NAME_SCHEMA, QUERY, WRITE_QUERY } from "./input.ts";
import { listOf, one, read, route, write } from "./route.ts";
import { degradedPolicySchema } from "../state/schemas/nodes/degradation.ts";

export const eventSchema = shape("Event", {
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
  by: z.string().optional().describe("The user who caused it: `token NAME` or `admin on NODE`"),
});
export interface EventView extends DataOf<typeof eventSchema> {}

/** The state of a node's copy of the log. */
export const logSchema = shape("Log", {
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
export const massFailureHoldSchema = shape("MassFailureHold", {
  down: count.describe("Nodes that went down together and are still down"),
  nodes: count.describe("Number of nodes in the cluster before that"),
  held: count.describe("Tasks that are not replaced yet because of the hold"),
  since: time.describe("When the first of these nodes went down"),
  until: time.describe(
    "The latest end of the hold; it ends earlier if enough nodes are back or an operator releases it",
  ),
});
export interface MassFailureHoldView extends DataOf<typeof massFailureHoldSchema> {}

export const noticeSchema = shape("Notice", {
  job: z.string(),
  service: z.string(),
  message: z.string().describe("What a changed default means for the service"),
  hint: z.string().describe("How to keep the earlier behaviour"),
  closesPort: z.boolean().describe("Whether a port that answers is closed by finalizing"),
});
export interface NoticeView extends DataOf<typeof noticeSchema> {}

export const clusterSchema = shape("Cluster", {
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
  degradedPolicy: degradedPolicySchema.exactOptional().describe("Absent means `treat`"),
  log: logSchema,
  version: z.string(),
  upgrade: upgradeSchema
    .nullish()
    .describe("Present while an upgrade is not finalized; absent in a stale answer"),
  notices: z
    .array(noticeSchema)
    .exactOptional()
    .describe("What finalizing changes for the jobs. Present for admins while `upgrade` is"),
});
export interface ClusterView extends DataOf<typeof clusterSchema> {}

export const transferSchema = shape("Transfer", {
  from: z.string().describe("The manager before the transfer"),
  manager: z.string().describe("The manager now"),
  changed: z.boolean().describe("False if the requested node was the manager already"),
});

/** One line of a backup. docs/reference/api.md describes the format. */
export const backupLineSchema: z.ZodType = named(
  "BackupLine",
  z
    .looseObject({})
    .describe(
      "The first line describes the backup (orchBackup, clusterId, index, time, orchVersion, secretsSalt), and the last line has the fields lines and sha256. A line with a fault means that the backup is incomplete",
    ),
);

export const CLUSTER_ROUTES = {
  listConditions: read({
    path: "/v1/conditions",
    summary: "Lists what is wrong or under way in the cluster, with problems first",
    answer: listOf(conditionSchema),
    faults: ["no-manager"],
  }),
  getCluster: read({
    path: "/v1/cluster",
    summary: "Returns the state of the cluster as a whole",
    answer: one(clusterSchema),
  }),
  getClusterMetrics: route({
    path: "/metrics/cluster",
    summary: "Returns the metrics of all services and nodes for Prometheus",
    headers: ["orch-timeout"],
    answer: { kind: "text" },
    faults: ["no-manager", "unreachable"],
  }),
  watchEvents: route({
    path: "/v1/events",
    summary: "Sends past events and then new ones, as server-sent events",
    query: z.strictObject({ since: QUERY.eventsSince }),
    headers: ["last-event-id"],
    answer: { kind: "events", schema: eventSchema },
    faults: ["overloaded"],
  }),
  transferManager: route({
    method: "POST",
    path: "/v1/cluster/transfer",
    summary: "Makes another voter the manager, and answers when it has taken over",
    query: WRITE_QUERY,
    headers: ["orch-timeout"],
    body: z
      .strictObject({
        node: NAME_SCHEMA.nullish().describe("Id or name (default: the most up-to-date voter)"),
      })
      .nullish(),
    answer: one(transferSchema),
    faults: ["not-found", "conflict", "no-manager"],
  }),
  finalizeUpgrade: route({
    method: "POST",
    path: "/v1/cluster/finalize",
    summary: "Raises the feature level after an upgrade. Older versions cannot run afterwards",
    query: WRITE_QUERY,
    headers: ["orch-timeout"],
    body: z
      .strictObject({
        closePorts: z.boolean().nullish().describe("Goes on even if a port that answers closes"),
      })
      .nullish(),
    answer: one(writeSchema),
    faults: ["too-old", "conflict", "no-manager"],
  }),
  releaseHold: write({
    method: "POST",
    path: "/v1/cluster/release",
    summary: "Ends a mass-failure hold, so that the waiting tasks are replaced now",
    body: EMPTY_BODY,
    faults: ["conflict"],
  }),
  setDegradedPolicy: write({
    method: "POST",
    path: "/v1/cluster/degraded",
    summary: "Chooses whether degraded nodes are treated, or only reported",
    body: z.strictObject({ policy: degradedPolicySchema }),
  }),
  backupCluster: route({
    method: "POST",
    path: "/v1/cluster/backup",
    summary: "Returns all current jobs, configs and tasks, one JSON object per line",
    query: WRITE_QUERY,
    headers: ["orch-timeout"],
    body: z
      .strictObject({
        secrets: z
          .strictObject({
            key: backupKeySchema.describe("A key that the client makes from a passphrase"),
            salt: z.string().min(1).max(100).describe("Stored in the first line of the backup"),
          })
          .nullish()
          .describe("With this, the backup also has the secrets, sealed with this key"),
      })
      .nullish(),
    answer: { kind: "lines", schema: backupLineSchema },
    faults: ["no-manager", "unreachable", "overloaded", "key-missing"],
  }),
};
