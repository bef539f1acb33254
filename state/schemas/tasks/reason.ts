import { z } from "zod";
import { countSchema, taskIdSchema } from "../ids.ts";
import { protocolSchema } from "../ip.ts";
import { since } from "../levels.ts";

/** How many nodes this filter excludes. */
const nodes = countSchema;

/** The filters whose exclusions have no details. */
export const plainFilterSchema = z.enum([
  "down",
  "leaving",
  "cordoned",
  "draining",
  "takes-no-tasks",
  "port-range",
  "claimed",
  "max-replicas",
  "disk-pressure",
  "overlay",
  "addresses",
  "network",
]);

/**
 * One reason why nodes cannot take a task, and how many nodes it excludes. A node to which several
 * reasons apply counts only for the first.
 */
export const exclusionSchema = z.discriminatedUnion("filter", [
  z.object({
    filter: plainFilterSchema,
    nodes,
  }),
  /** The node does not have the devices, or they are taken. `needed` is a text such as `2 gpu`. */
  z.object({ filter: z.enum(["device", "free-device"]), nodes, needed: z.string() }),
  z.object({ filter: z.literal("driver"), nodes, driver: z.string() }),
  /** `constraint` is written as in the Compose file: `node.labels.zone==eu`. */
  z.object({ filter: z.literal("constraint"), nodes, constraint: z.string() }),
  /**
   * `needed` is what the task reserves. `bestFree` is the largest free amount on any of the
   * excluded nodes. Both have the unit that the resource's name contains.
   */
  z.object({
    filter: z.literal("resource"),
    nodes,
    resource: z.enum(["cpuMilli", "memoryMib", "diskMib"]),
    needed: countSchema,
    bestFree: countSchema,
  }),
  z.object({
    filter: z.literal("host-port"),
    nodes,
    port: countSchema,
    protocol: protocolSchema,
  }),
  /** The node has the data of another replica of the service, and replicas must not share data. */
  z.object({ filter: z.literal("other-replica"), nodes }),
  /** The task is a sidecar, and the node does not have all its primaries. */
  z.object({ filter: z.literal("primary"), nodes }),
]);

/** What a task needs of its machine. See state/data/ties.ts. */
export const tieKindSchema = z.enum([
  "anonymous-volume",
  "loopback-port",
  "host-network",
  "host-gateway",
  "engine-socket",
]);

/**
 * Why the scheduler placed, stopped or did not place a task. It is a code with figures and not a
 * sentence, so that programs can distinguish the reasons. For people, node/core/views/reason.ts
 * turns it into a sentence.
 */
export const reasonSchema = z.discriminatedUnion("code", [
  /** The task is pending because no node can take it. `excluded` is empty if there are no nodes. */
  z.object({
    code: z.literal("no-node-fits"),
    /** The only possible node, if the service is global. */
    nodeName: z.string().optional(),
    nodes: countSchema,
    excluded: z.array(exclusionSchema),
  }),
  /**
   * The task is pending because of the mass-failure hold: `down` of `nodes` nodes went down at
   * once, and their tasks are not replaced yet.
   */
  z.object({
    code: z.literal("mass-failure-hold"),
    untilMs: z.int(),
    down: countSchema,
    nodes: countSchema,
  }),
  /**
   * The task is pending because the slot's earlier `task` may still run on a node that cannot be
   * reached, and the service must not run twice. `untilMs` is null if only a person can make sure
   * that the earlier task has ended. `nodeName` is null if its node was removed.
   */
  z.object({
    code: z.literal("replacement-delay"),
    untilMs: z.int().nullable(),
    task: taskIdSchema,
    nodeName: z.string().nullable(),
  }),
  /**
   * The task is pending because its data, with the name `volume`, is on a node that cannot take it.
   * `exclusion` says why. It is null if the node is no longer a member.
   */
  z.object({
    code: z.literal("data-elsewhere"),
    volume: z.string(),
    nodeName: z.string(),
    exclusion: exclusionSchema.nullable(),
  }),
  /**
   * The task is pending because several nodes have a volume of this name, and it is unknown which
   * has the right data. `nodeNames` lists the first few of these nodes.
   */
  z.object({
    code: z.literal("data-ambiguous"),
    volume: z.string(),
    nodeNames: z.array(z.string()),
  }),
  /** The task is pending because the volume with its data is gone from `nodeName`. */
  z.object({ code: z.literal("data-missing"), volume: z.string(), nodeName: z.string() }),
  /** The task is pending while its data is moved, replaced or deleted. */
  z.object({ code: z.literal("data-held"), volume: z.string(), nodeName: z.string() }),
  /** The task is pending because it would start with outdated data on the only node that fits. */
  z.object({ code: z.literal("data-outdated"), volume: z.string(), nodeName: z.string() }),
  /** The task is pending because two of its volumes are on different nodes. */
  z.object({
    code: z.literal("data-apart"),
    volume: z.string(),
    nodeName: z.string(),
    otherVolume: z.string(),
    otherNodeName: z.string(),
  }),
  /**
   * The task was placed, but waits for another service of its job before it starts. If the wait
   * cannot end by itself, `trouble` says why. Otherwise it is empty.
   */
  z.object({
    code: z.literal("waits-for"),
    service: z.string(),
    condition: z.enum(["started", "healthy", "completed"]),
    trouble: z.string(),
  }),
  /**
   * The task may start, because the services that it depends on are ready. `isLate`: some are not
   * ready, but the task ran before and has waited long enough.
   */
  z.object({ code: z.literal("released"), isLate: z.boolean() }),
  /**
   * The task was placed on a node. `previous` is the ended task of the slot that this one replaces.
   */
  z.object({ code: z.literal("placed"), nodeName: z.string(), previous: taskIdSchema.nullable() }),
  /** The task is replaced on another node. `mismatch`: its node no longer meets its constraints. */
  z.object({
    code: z.literal("moves"),
    cause: z.enum(["drain", "leave", "mismatch", "rebalance", "shutdown", "sick", "degraded"]),
    nodeName: z.string(),
  }),
  /** The task was told to stop without a replacement, because its node must become empty. */
  z.object({ code: z.literal("node-emptied"), nodeName: z.string() }),
  /** The task is pending because its service waits `afterMs` for a lost node to return. */
  z.object({ code: z.literal("replace-after"), nodeName: z.string(), afterMs: countSchema }),
  /** The task was told to stop because the slot `by` has a higher priority and needs its room. */
  z.object({ code: z.literal("preempted"), by: z.string() }),
  /** The task is pending, and gets the room that becomes free on this node. */
  z.object({
    code: z.literal("claims"),
    nodeName: z.string(),
    waitsFor: z.enum(["victims", "batch"]),
  }),
  /** The task was given up because the Docker engine of its node has stopped answering. */
  z.object({ code: z.literal("engine-lost"), nodeName: z.string() }),
  /** The task with an unknown outcome was given up, because its slot or service cannot wait. */
  z.object({ code: z.literal("node-lost"), nodeName: z.string() }),
  /** The task was told to stop because it fails on this node, and another node can run it. */
  z.object({ code: z.literal("failing"), nodeName: z.string() }),
  /** The task was told to stop because the service has changed in this `version` of the job. */
  z.object({ code: z.literal("outdated"), version: countSchema }),
  /** The successor was told to stop because it has failed, or its update or move was given up. */
  z.object({ code: z.literal("trial-ended") }),
  /** The sidecar was told to stop because its primary, `service`, has started again. */
  z.object({ code: z.literal("primary-changed"), service: z.string() }),
  z.object({ code: z.literal("scaled-down"), replicas: countSchema }),
  /** The batch task was told to stop because its deadline has passed, or its run was replaced. */
  z.object({ code: z.literal("overdue") }),
  z.object({ code: z.literal("run-ended") }),
  /** The task of a global service was told to stop because its node should no longer have one. */
  z.object({ code: z.literal("node-excluded") }),
  z.object({ code: z.literal("service-stopped") }),
  /** The task was told to stop because this `version` of the job no longer has the service. */
  z.object({ code: z.literal("service-removed"), version: countSchema }),
  /** The task is pending because the node to which it is tied cannot take it. */
  since(
    5,
    z.object({
      code: z.literal("tied"),
      ties: z.array(tieKindSchema),
      nodeName: z.string(),
      exclusion: exclusionSchema,
    }),
  ),
]);

/** The message of a task or an event: a reason from the scheduler, or a text. */
export const messageSchema = z.union([z.string(), reasonSchema]);
