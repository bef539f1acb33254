import { z } from "zod";
import type { DataOf } from "../state/schemas/data-of.ts";
import { plainFilterSchema, tieKindSchema } from "../state/schemas/tasks/reason.ts";
import { count, named } from "./common.ts";

const nodes = count.describe("How many nodes are excluded by this filter");

const exclusionSchema = z.discriminatedUnion("filter", [
  z.object({
    filter: plainFilterSchema,
    nodes,
  }),
  z
    .object({ filter: z.enum(["device", "free-device"]), nodes, needed: z.string() })
    .describe("These nodes do not have the GPUs or generic resources, or other tasks have them"),
  z.object({ filter: z.literal("driver"), nodes, driver: z.string() }),
  z.object({
    filter: z.literal("constraint"),
    nodes,
    constraint: z.string().describe("As in the Compose file, such as node.labels.zone==eu"),
  }),
  z.object({
    filter: z.literal("resource"),
    nodes,
    resource: z.enum(["cpuMilli", "memoryMib", "diskMib"]),
    needed: count,
    bestFree: count.describe("The most that one of these nodes has free"),
  }),
  z.object({
    filter: z.literal("host-port"),
    nodes,
    port: count,
    protocol: z.enum(["tcp", "udp"]),
  }),
  z
    .object({ filter: z.literal("other-replica"), nodes })
    .describe("These nodes have the data of another replica, and this one needs its own"),
  z
    .object({ filter: z.literal("primary"), nodes })
    .describe("These nodes lack a service whose container the task uses"),
]);

/** Which fields a reason has depends on its `code`. */
export const reasonSchema = named(
  "Reason",
  z.discriminatedUnion("code", [
    z
      .object({
        code: z.literal("no-node-fits"),
        nodeName: z
          .string()
          .optional()
          .describe("The only possible node, if the service is global"),
        nodes: count,
        excluded: z.array(exclusionSchema),
      })
      .describe(
        "Pending: no node can take the task. Each node counts for the first filter it fails",
      ),
    z
      .object({
        code: z.literal("mass-failure-hold"),
        until: z.iso.datetime(),
        down: count,
        nodes: count,
      })
      .describe("Pending: too many nodes went down at once; see massFailureHold of the cluster"),
    z
      .object({
        code: z.literal("replacement-delay"),
        until: z.iso
          .datetime()
          .nullable()
          .describe(
            "Null if there is no fixed end: the slot waits until the node is back or an operator removes it",
          ),
        task: z.string().brand<"task">(),
        nodeName: z.string().nullable().describe("Null: the node was removed"),
      })
      .describe("Pending: the slot's earlier task may still run, and must not run twice"),
    z
      .object({
        code: z.literal("data-elsewhere"),
        volume: z.string(),
        nodeName: z.string(),
        exclusion: exclusionSchema.nullable().describe("Null: the node is no longer a member"),
      })
      .describe("Pending: the node with the task's data cannot take the task"),
    z
      .object({
        code: z.literal("tied"),
        ties: z.array(tieKindSchema),
        nodeName: z.string(),
        exclusion: exclusionSchema,
      })
      .describe("Pending: the task needs something of a machine that cannot take it"),
    z
      .object({
        code: z.literal("data-apart"),
        volume: z.string(),
        nodeName: z.string(),
        otherVolume: z.string(),
        otherNodeName: z.string(),
      })
      .describe("Pending: two of the task's volumes are on different nodes"),
    z
      .object({
        code: z.literal("data-ambiguous"),
        volume: z.string(),
        nodeNames: z.array(z.string()),
      })
      .describe("Pending: several nodes have a volume of this name, and none was chosen"),
    z
      .object({ code: z.literal("data-held"), volume: z.string(), nodeName: z.string() })
      .describe("Its data is being moved, replaced or deleted"),
    z
      .object({ code: z.literal("data-outdated"), volume: z.string(), nodeName: z.string() })
      .describe("The node that fits has outdated data in the volume"),
    z
      .object({ code: z.literal("data-missing"), volume: z.string(), nodeName: z.string() })
      .describe("Pending: the node's engine no longer has the volume with the task's data"),
    z
      .object({
        code: z.literal("waits-for"),
        service: z.string(),
        condition: z.enum(["started", "healthy", "completed"]),
        trouble: z.string().describe("Why the wait will not end by itself; empty if it may"),
      })
      .describe("Placed, but not started: the task waits for another service of its job"),
    z
      .object({
        code: z.literal("released"),
        isLate: z
          .boolean()
          .describe("Some services are not ready, but the wait has lasted too long"),
      })
      .describe("May start: the services that the task depends on are ready"),
    z
      .object({
        code: z.literal("placed"),
        nodeName: z.string(),
        previous: z.string().brand<"task">().nullable(),
      })
      .describe("Placed on this node, in place of the slot's previous task if there was one"),
    z
      .object({ code: z.literal("preempted"), by: z.string() })
      .describe("Told to stop: this slot has a higher priority and needs the room"),
    z
      .object({
        code: z.literal("claims"),
        nodeName: z.string(),
        waitsFor: z.enum(["victims", "batch"]),
      })
      .describe("Pending: the task gets the room that becomes free on this node"),
    z
      .object({
        code: z.literal("moves"),
        cause: z.enum(["drain", "leave", "mismatch", "rebalance", "shutdown", "sick", "degraded"]),
        nodeName: z.string(),
      })
      .describe(
        "Moves away from this node. mismatch: its constraints no longer hold. sick: it fails its visitors, and may get the same node",
      ),
    z
      .object({ code: z.literal("node-emptied"), nodeName: z.string() })
      .describe("Told to stop: it could not move, and this node leaves or is drained by force"),
    z
      .object({ code: z.literal("replace-after"), nodeName: z.string(), afterMs: count })
      .describe("Pending: the service waits this long for the lost node to return"),
    z
      .object({ code: z.literal("engine-lost"), nodeName: z.string() })
      .describe("Given up: the Docker engine of this node has stopped answering"),
    z
      .object({ code: z.literal("node-lost"), nodeName: z.string() })
      .describe(
        "Given up: the outcome is unknown, and the slot or service cannot wait for this node",
      ),
    z
      .object({ code: z.literal("failing"), nodeName: z.string() })
      .describe("Told to stop: it fails again and again on this node, and another node can run it"),
    z
      .object({ code: z.literal("outdated"), version: count })
      .describe("Told to stop: this version of the job replaces it"),
    z
      .object({ code: z.literal("scaled-down"), replicas: count })
      .describe("Told to stop: the service now has this many replicas"),
    z.object({ code: z.literal("overdue") }).describe("Told to stop: its deadline has passed"),
    z.object({ code: z.literal("run-ended") }).describe("Told to stop: its run has ended"),
    z
      .object({ code: z.literal("node-excluded") })
      .describe("Told to stop: its node should no longer run the global service"),
    z
      .object({ code: z.literal("trial-ended") })
      .describe(
        "The task was told to stop, because the update or move that started it was given up.",
      ),
    z
      .object({ code: z.literal("primary-changed"), service: z.string() })
      .describe("Told to stop: it uses the container of this service, which has started again"),
    z.object({ code: z.literal("service-stopped") }).describe("Told to stop with its service"),
    z
      .object({ code: z.literal("service-removed"), version: count })
      .describe("Told to stop: this version of the job no longer has the service"),
  ]),
);
export type ReasonView = DataOf<typeof reasonSchema>;
