import { z } from "zod";
import { upgradeSchema } from "../../state/schemas/upgrade.ts";
import { diskPressureSchema } from "../../state/schemas/node.ts";
import { ERRORS } from "../../lib/errors.ts";
import type { Fault } from "../../lib/errors.ts";
import { jobSpecSchema, originSchema } from "../../state/schemas/job.ts";
import { TRANSITIONS } from "../../state/tasks/task.ts";
import { scheduleViewSchema } from "./schedule-schema.ts";
import type {
  MassFailureHoldView,
  ClusterView,
  ConfigContentView,
  ConfigView,
  EventView,
  HealthView,
  JobPutView,
  JobSpecView,
  JobView,
  LocalView,
  LoginPutView,
  LogLineView,
  LogView,
  NodeView,
  ProblemView,
  ResourcesView,
  ServiceView,
  TaskView,
  TokenView,
  TransferView,
  UsageView,
  VolumeView,
  WriteView,
} from "../core/views/types.ts";
import { attachSchema, connectSchema, copySchema, execSchema } from "./channel-request.ts";
import { lossRuleSchema, MAINTENANCE_SHAPES } from "./maintenance-schemas.ts";
import { historyShapes } from "./history-schemas.ts";
import { taskStatsSchema } from "./stats-schema.ts";
import { reasonSchema } from "./reason-schema.ts";
import { doctorSchema } from "./doctor-schemas.ts";
import { nodeOverlaySchema, OVERLAY_SHAPES } from "./overlay-schemas.ts";
import { WHY_SHAPES } from "./why-schemas.ts";
import { rolloutViewSchema } from "./rollout-schema.ts";

/**
 * The schemas of the API's answers. The OpenAPI document is built from them, and the tests check
 * every answer against them.
 */

const time = z.iso.datetime().describe("ISO 8601, UTC");
const count = z.int().min(0);

/** Returns the keys of a table. Unlike Object.keys, it keeps their exact type. */
function keysOf<T extends object>(table: T): Extract<keyof T, string>[] {
  const keys: Extract<keyof T, string>[] = [];
  for (const key in table) keys.push(key);
  return keys;
}

export const resourcesSchema: z.ZodType<ResourcesView> = z.object({
  cpuMilli: count,
  memoryMib: count,
  diskMib: count,
  gpus: z.number().describe("Shares of a GPU count as fractions"),
});

const device = z.object({
  kind: z.string(),
  id: z.string().nullable().describe("Null for a resource that is only counted"),
  units: z.number(),
});

const bytesPerS = z
  .number()
  .nullable()
  .describe(
    "Over all interfaces except the loopback, smoothed; null if the machine does not report it",
  );

export const usageSchema: z.ZodType<UsageView> = z.object({
  cpuMilli: z.number(),
  memoryMib: z.number(),
  diskMib: z.number(),
  load1: z.number(),
  networkRxBytesPerS: bytesPerS,
  networkTxBytesPerS: bytesPerS,
  ageMs: z.number().describe("How long ago these figures arrived"),
});

const UNKNOWN = "Null in a stale answer of a node that holds no log, because it does not know this";

export const nodeSchema: z.ZodType<NodeView> = z.object({
  id: z.string(),
  name: z.string(),
  status: z
    .enum(["ready", "suspect", "down", "draining", "cordoned", "left"])
    .nullable()
    .describe(
      "In a stale answer of a node that holds no log: ready if that node is connected with this one, suspect if it cannot reach this one, otherwise null",
    ),
  role: z.enum(["voter", "standby", "member"]).nullable().describe(UNKNOWN),
  holdsLog: z.boolean().describe("Whether the node is a voter or a standby"),
  manager: z.boolean(),
  undialable: z
    .boolean()
    .describe(
      "Whether other nodes cannot connect to this node, for example because of NAT or a firewall",
    ),
  datacenter: z.string().nullable().describe(UNKNOWN),
  labels: z.record(z.string(), z.string()).nullable().describe(UNKNOWN),
  addresses: z.array(z.string()),
  publishAddress: z.string().nullable().describe(UNKNOWN),
  resources: resourcesSchema.nullable().describe(UNKNOWN),
  allocated: resourcesSchema.nullable().describe(UNKNOWN),
  devices: z
    .array(device.extend({ model: z.string().nullable(), allocated: z.number() }))
    .nullable()
    .describe(UNKNOWN),
  usage: usageSchema.nullable(),
  rttMs: z
    .number()
    .nullable()
    .describe(
      "Round-trip time from the answering node, smoothed; null if that node does not watch this one",
    ),
  suspectedBy: z
    .array(
      z.object({
        node: z.string(),
        name: z.string(),
        how: z.enum(["reset", "silent"]),
        forMs: count,
      }),
    )
    .describe(
      "Nodes that watch this node and cannot reach it, neither directly nor through others",
    ),
  tasks: count.nullable().describe("Number of tasks on this node that have not ended"),
  version: z.string().nullable(),
  driver: z.string().nullable().describe(UNKNOWN),
  engineId: z
    .string()
    .nullable()
    .describe("The id of the Docker engine; several nodes may use the same one"),
  diskPressure: diskPressureSchema.nullable().describe("The disk that is almost full, if any"),
  engineLostAt: time
    .nullable()
    .describe("When the Docker engine stopped answering; null if it answers or there is none"),
  overlay: nodeOverlaySchema.nullable().describe(UNKNOWN),
  joinedAt: time.nullable().describe(UNKNOWN),
});

export const serviceSchema: z.ZodType<ServiceView> = z.object({
  name: z.string(),
  type: z.enum(["service", "system", "batch", "system-batch"]),
  schedule: scheduleViewSchema.optional(),
  failed: count.optional().describe("How many batch tasks have failed and are not tried again"),
  unknown: count.optional().describe("How many batch tasks have an unknown outcome"),
  image: z.string().nullable(),
  partition: z
    .enum(["at-least-one", "at-most-one"])
    .describe("What happens to a task whose node cannot be reached"),
  whenLost: lossRuleSchema,
  replicas: count,
  running: count.describe("How many tasks run, without those that wait for their next attempt"),
  healthy: count.describe("How many of these have passed their last health check, or have none"),
  complete: count.describe("How many tasks have done their work and need not run again"),
  ended: count
    .exactOptional()
    .describe("How many of these are no batch work, and no other service waits for them"),
  rollout: rolloutViewSchema.exactOptional(),
  outdated: count.describe("How many tasks run an earlier version and will be replaced"),
  desired: count.describe("How many tasks should run now; 0 if the service is stopped"),
  message: z
    .string()
    .describe(
      "Why some tasks do not run, and which lost tasks may still run on a node that is down; otherwise empty",
    ),
});

const job = z.object({
  name: z.string(),
  origin: originSchema
    .nullable()
    .describe("Where the present version came from; null if the client did not say it"),
  version: count,
  status: z.enum(["pending", "running", "degraded", "complete", "failed", "stopped", "removing"]),
  services: z.array(serviceSchema),
  createdAt: time,
  updatedAt: time,
});

export const jobSchema: z.ZodType<JobView> = job;

const jobWithSpecSchema: z.ZodType<JobSpecView> = job.extend({
  stopped: z.array(z.string()).describe("The services that the user has stopped"),
  spec: jobSpecSchema,
  configs: z
    .array(z.object({ name: z.string(), data: z.string() }))
    .describe("The contents of the job's own configs in base64url; large ones are left out"),
});

export const taskSchema: z.ZodType<TaskView> = z.object({
  id: z.string(),
  job: z.string(),
  service: z.string(),
  slot: z.string().describe("<job>.<service>.<n>"),
  node: z.string().nullable(),
  nodeName: z.string().nullable(),
  state: z.enum([...keysOf(TRANSITIONS), "unknown"]),
  desired: z.enum(["running", "stopped"]),
  healthy: z.boolean().nullable().describe("Null if the task has no health check"),
  pause: z
    .enum(["restart", "order", "unseen"])
    .nullable()
    .describe("Why the container does not run although the state is `running`; null if it runs"),
  attempts: count,
  image: z.string().nullable(),
  address: z.string().nullable().describe("The task's address in the overlay"),
  ports: z.array(
    z.object({
      host: count,
      container: count,
      protocol: z.string(),
      address: z.string(),
      mode: z.enum(["ingress", "host"]).describe("ingress: every node answers the port"),
    }),
  ),
  devices: z.array(device).describe("The GPUs and generic resources that the task has"),
  exitCode: z.int().nullable(),
  message: z
    .string()
    .describe(
      "Why the task is in this state: where it was placed, why it is pending, or how it ended",
    ),
  reason: reasonSchema
    .nullable()
    .describe("What the message says, for programs; null if it does not come from the scheduler"),
  previous: z.string().nullable().describe("The previous task of the slot"),
  version: count,
  createdAt: time,
  startedAt: time.nullable(),
  finishedAt: time.nullable(),
});

const config = {
  name: z.string(),
  job: z
    .string()
    .nullable()
    .describe("The job that it came with and belongs to; null if a user manages it"),
  version: count.describe("Increases with each write; a name never has the same version twice"),
  sizeBytes: count,
  createdAt: time,
  updatedAt: time,
  modifiedIndex: count.describe("The log index of the last write"),
};

export const volumeSchema: z.ZodType<VolumeView> = z.object({
  name: z.string().describe("<job>_<volume>, or <job>:<path> for a path of the machine"),
  slot: z.number().describe("The number of the replica to which the data belongs"),
  job: z.string(),
  node: z.string().describe("The id of the node that has the data"),
  nodeName: z.string(),
  nodeStatus: z
    .enum(["ready", "down", "leaving", "removed"])
    .describe("removed: the node is no longer a member"),
  isMissing: z.boolean().optional().describe("The node's engine no longer has the volume"),
  tasks: z.array(z.string()).describe("The tasks that use the data and have not ended"),
  createdAt: time,
});

export const configSchema: z.ZodType<ConfigView> = z.object(config);

export const configContentSchema: z.ZodType<ConfigContentView> = z.object({
  ...config,
  data: z.string().describe("The content in base64url without padding"),
});

export const eventSchema: z.ZodType<EventView> = z.object({
  index: count.describe("The log entry that caused the event"),
  nth: count.describe("The number of the event among those of its log entry, from 1"),
  time,
  type: z.enum(["task", "node", "job", "config", "secret", "cluster"]),
  job: z.string().nullable(),
  service: z.string().nullable(),
  slot: z.string().nullable(),
  task: z.string().nullable(),
  node: z.string().nullable(),
  config: z.string().nullable(),
  from: z.string().nullable(),
  to: z.string().nullable(),
  message: z.string(),
});

export const logSchema: z.ZodType<LogView> = z.object({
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

export const massFailureHoldSchema: z.ZodType<MassFailureHoldView> = z.object({
  down: count.describe("Nodes that went down together and are still down"),
  nodes: count.describe("Number of nodes in the cluster before that"),
  held: count.describe("Tasks that are not replaced yet because of the hold"),
  since: time.describe("When the first of these nodes went down"),
  until: time.describe(
    "The latest end of the hold; it ends earlier if enough nodes are back or an operator releases it",
  ),
});

export const clusterSchema: z.ZodType<ClusterView> = z.object({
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
  upgrade: upgradeSchema.nullish().describe("Present while an upgrade is not finalized"),
});

const write = {
  version: count
    .nullable()
    .describe(
      "Version of the job, config or secret after the write; null if the write removed it or was about something else",
    ),
  changed: z.boolean().describe("False if the write changed nothing"),
};

export const writeSchema: z.ZodType<WriteView> = z.object(write);

export const transferSchema: z.ZodType<TransferView> = z.object({
  from: z.string().describe("The manager before the transfer"),
  manager: z.string().describe("The manager now"),
  changed: z.boolean().describe("False if the requested node was the manager already"),
});

export const problemSchema: z.ZodType<ProblemView> = z.object({
  path: z.string(),
  file: z.string().describe("Empty if the problem is not in a file"),
  line: count.describe("From 1; 0 if the problem is not in a file"),
  column: count,
  message: z.string(),
  hint: z.string(),
});

export const jobPutSchema: z.ZodType<JobPutView> = z.object({
  ...write,
  name: z.string(),
  warnings: z.array(problemSchema).describe("Parts of the file that have no effect"),
});

const loginPutSchema: z.ZodType<LoginPutView> = z.object({
  ...write,
  unchecked: z.string().nullable().describe("Why the registry could not be asked"),
});

export const tokenSchema: z.ZodType<TokenView> = z.object({ token: z.string() });

export const healthSchema: z.ZodType<HealthView> = z.object({
  status: z.literal("ok"),
  id: z.string(),
  cluster: z.string(),
  addresses: z.array(z.string()).describe("libp2p multiaddrs, for `orch node join`"),
});

export const localSchema: z.ZodType<LocalView> = z.object({
  date: time.describe("The cluster's date, which may differ from that of this node's machine"),
  id: z.string(),
  name: z.string(),
  clusterId: z.string(),
  addresses: z.array(z.string()),
  raftId: count,
  role: z.enum(["leader", "follower", "candidate", "pre-candidate", "learner", "none"]),
  term: count,
  vote: count,
  commitIndex: count,
  appliedIndex: count,
  lastIndex: count,
  leader: count,
  manager: z.string().nullable(),
  managerAgeMs: count
    .nullable()
    .describe("Time since this node heard from a manager; null if this process never did"),
  voters: z.array(count),
  learners: z.array(count),
  log: logSchema,
  stateHash: z.string(),
  ready: z.boolean(),
  version: z.string(),
});

export const faultSchema: z.ZodType<Fault> = z.object({
  code: z.enum(keysOf(ERRORS)),
  message: z.string().describe("What failed, and where"),
  details: z.record(z.string(), z.unknown()),
  hint: z.string().describe("What to do next"),
});

export const logLineSchema: z.ZodType<LogLineView> = z.object({
  stream: z.enum(["stdout", "stderr"]),
  time,
  text: z.string(),
});

/**
 * One line of a task's output. The last line can be a fault that says why the output ends early.
 */
export const logEntrySchema: z.ZodType<LogLineView | { readonly fault: Fault }> = z.union([
  logLineSchema,
  z.object({ fault: faultSchema }),
]);

/** One line of a backup. docs/guides/recovery.md describes the format. */
export const backupLineSchema: z.ZodType = z
  .looseObject({})
  .describe(
    "The first line describes the backup (orchBackup, clusterId, index, time, orchVersion, secretsSalt), and the last line has the fields lines and sha256. A line with a fault means that the backup is incomplete",
  );

/** The schemas by their names in the OpenAPI document. */

export const SHAPES: Readonly<Record<string, z.ZodType>> = {
  Node: nodeSchema,
  Resources: resourcesSchema,
  Usage: usageSchema,
  Job: jobSchema,
  JobWithSpec: jobWithSpecSchema,
  Service: serviceSchema,
  Task: taskSchema,
  TaskStats: taskStatsSchema,
  Exec: execSchema,
  Attach: attachSchema,
  Copy: copySchema,
  Connect: connectSchema,
  Reason: reasonSchema,
  ...MAINTENANCE_SHAPES,
  Volume: volumeSchema,
  ...OVERLAY_SHAPES,
  Doctor: doctorSchema,
  ...WHY_SHAPES,
  Config: configSchema,
  ConfigContent: configContentSchema,
  Event: eventSchema,
  Cluster: clusterSchema,
  MassFailureHold: massFailureHoldSchema,
  Log: logSchema,
  Write: writeSchema,
  JobPut: jobPutSchema,
  ...historyShapes(problemSchema),
  LoginPut: loginPutSchema,
  Transfer: transferSchema,
  Token: tokenSchema,
  Health: healthSchema,
  Local: localSchema,
  Fault: faultSchema,
  Problem: problemSchema,
  LogLine: logLineSchema,
  LogEntry: logEntrySchema,
  BackupLine: backupLineSchema,
};
