import { z } from "zod";
import { NODE_NAME, NODE_NAME_RULE } from "../state/names.ts";
import type { DataOf } from "../state/schemas/data-of.ts";
import { diskPressureSchema, labelChangeSchema, roleSchema } from "../state/schemas/nodes/node.ts";
import { count, shape, time } from "./common.ts";
import { EMPTY_BODY, nodeParams, QUERY, WRITE_QUERY } from "./input.ts";
import { nodeOverlaySchema } from "./overlay.ts";
import { listOf, one, read, write } from "./route.ts";

export const resourcesSchema = shape("Resources", {
  cpuMilli: count,
  memoryMib: count,
  diskMib: count,
  gpus: z.number().describe("Shares of a GPU count as fractions"),
});
export interface ResourcesView extends DataOf<typeof resourcesSchema> {}

export const deviceSchema = z.object({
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

export const usageSchema = shape("Usage", {
  cpuMilli: z.number(),
  memoryMib: z.number(),
  diskMib: z.number(),
  load1: z.number(),
  networkRxBytesPerS: bytesPerS,
  networkTxBytesPerS: bytesPerS,
  ageMs: z.number().describe("How long ago these figures arrived"),
});
export interface UsageView extends DataOf<typeof usageSchema> {}

const UNKNOWN = "Null in a stale answer of a node that holds no log, because it does not know this";

export const nodeSchema = shape("Node", {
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
  worker: z
    .enum(["demoting", "confined", "promoting"])
    .exactOptional()
    .describe(
      "Absent for a full member. A node is demoting until it no longer holds the log, and promoting until it has heard of its promotion",
    ),
  architecture: z
    .string()
    .optional()
    .describe("As Node.js names it, such as x64; absent if unknown"),
  manager: z.boolean(),
  undialable: z
    .boolean()
    .describe(
      "Whether other nodes cannot connect to this node, for example because of NAT or a firewall. Such a node does not vote",
    ),
  datacenter: z.string().nullable().describe(UNKNOWN),
  labels: z.record(z.string(), z.string()).nullable().describe(UNKNOWN),
  addresses: z.array(z.string()),
  publishAddress: z.string().nullable().describe(UNKNOWN),
  resources: resourcesSchema.nullable().describe(UNKNOWN),
  allocated: resourcesSchema.nullable().describe(UNKNOWN),
  devices: z
    .array(deviceSchema.extend({ model: z.string().nullable(), allocated: z.number() }))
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
  degradedSince: time.exactOptional().describe("Since when it works badly; absent if it does not"),
  degradedBecause: z.array(z.string()).exactOptional().describe("The evidence, if it is degraded"),
  downSince: time.exactOptional().describe("When it was declared down; absent if it is not down"),
});
export interface NodeView extends DataOf<typeof nodeSchema> {}
export type DeviceView = NonNullable<NodeView["devices"]>[number];
export type SuspicionView = NodeView["suspectedBy"][number];

export const tokenSchema = shape("Token", { token: z.string() });
export interface TokenView extends DataOf<typeof tokenSchema> {}

const connectionKeySchema = shape("ConnectionKey", {
  replacedAt: time.nullable().describe("Null if the cluster still has its first key"),
  pending: z
    .array(z.object({ id: z.string(), name: z.string(), isDown: z.boolean() }))
    .describe("The nodes that have not confirmed the present key to this manager"),
});
export interface ConnectionKeyView extends DataOf<typeof connectionKeySchema> {}

export const NODE_ROUTES = {
  listNodes: read({
    path: "/v1/nodes",
    summary: "Lists the nodes of the cluster",
    answer: listOf(nodeSchema),
  }),
  getJoinToken: read({
    path: "/v1/nodes/token",
    summary: "Returns the token that a node needs to join this cluster",
    answer: one(tokenSchema),
  }),
  getWorkerToken: read({
    path: "/v1/nodes/token/worker",
    summary: "Returns the token with which a machine can join only as a worker",
    answer: one(tokenSchema),
  }),
  getConnectionKey: read({
    path: "/v1/keys/connection",
    summary: "Says when the connection key was replaced, and which nodes may lack the new one",
    answer: one(connectionKeySchema),
  }),
  rotateConnectionKey: write({
    method: "POST",
    path: "/v1/keys/connection/rotate",
    summary: "Replaces the key by which nodes recognise full members that they do not know yet",
    body: EMPTY_BODY,
    faults: ["conflict"],
  }),
  getNode: read({
    path: "/v1/nodes/{id}",
    summary: "Returns one node",
    params: nodeParams,
    answer: one(nodeSchema),
  }),
  labelNode: write({
    method: "POST",
    path: "/v1/nodes/{id}/labels",
    summary: "Changes the labels or the datacenter of a node; the value null removes a label",
    params: nodeParams,
    body: z.strictObject(labelChangeSchema.shape).partial(),
    faults: ["not-found", "too-large"],
  }),
  renameNode: write({
    method: "POST",
    path: "/v1/nodes/{id}/rename",
    summary: "Gives a node another name, which outlasts its restarts",
    params: nodeParams,
    body: z.strictObject({ name: z.string().regex(NODE_NAME, NODE_NAME_RULE) }),
    faults: ["not-found", "conflict"],
  }),
  setNodeRole: write({
    method: "POST",
    path: "/v1/nodes/{id}/role",
    summary: "Promotes a node to a full member, or begins to demote it to a worker",
    params: nodeParams,
    body: z.strictObject({
      role: roleSchema,
      force: z
        .boolean()
        .optional()
        .describe("Also demotes a node that would stop serving visitors"),
    }),
    faults: ["not-found", "conflict"],
  }),
  putJoinToken: write({
    method: "PUT",
    path: "/v1/nodes/token",
    summary: "Replaces the join token; the old token stops working",
    body: z.strictObject({
      secret: z
        .string()
        .regex(/^[\w-]{43}$/, "expected 32 bytes in base64url without padding")
        .describe("The secret part of the new token: 32 random bytes in base64url"),
    }),
    faults: ["conflict"],
  }),
  leaveCluster: write({
    method: "POST",
    path: "/v1/nodes/{id}/leave",
    summary: "Moves a node's tasks and its vote to other nodes, then removes the node",
    params: nodeParams,
    body: EMPTY_BODY,
    faults: ["not-found", "conflict"],
  }),
  removeNode: write({
    method: "DELETE",
    path: "/v1/nodes/{id}",
    summary: "Removes a node that is gone for good; with force, also a node that is up",
    params: nodeParams,
    query: WRITE_QUERY.extend({ force: QUERY.force }),
    faults: ["not-found", "conflict"],
  }),
};
