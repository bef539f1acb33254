import { z } from "zod";
import type { DataOf } from "../state/schemas/data.ts";
import { diskPressureSchema } from "../state/schemas/node.ts";
import { count, time } from "./common.ts";
import { nodeOverlaySchema } from "./overlay.ts";

export const resourcesSchema = z.object({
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

export const usageSchema = z.object({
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

export const nodeSchema = z.object({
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
});
export interface NodeView extends DataOf<typeof nodeSchema> {}
export type DeviceView = NonNullable<NodeView["devices"]>[number];
export type SuspicionView = NodeView["suspectedBy"][number];

export const tokenSchema = z.object({ token: z.string() });
export interface TokenView extends DataOf<typeof tokenSchema> {}
