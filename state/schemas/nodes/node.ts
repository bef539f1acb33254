import { z } from "zod";
import { isLine, LABEL_KEY, NODE_NAME, UNIQUE_NODE_NAME } from "../../names.ts";
import { countSchema, nodeIdSchema, raftIdSchema } from "../ids.ts";
import { deviceSchema, gpuUseSchema, MAX_DEVICES } from "../services/device.ts";
import {
  engineBindingsSchema,
  firewallFactsSchema,
  overlayFactsSchema,
  subnetSchema,
} from "../overlay/overlay.ts";
import { driverSchema } from "../services/service.ts";
import { rebootSchema } from "./reboot.ts";
import { degradationSchema } from "./degradation.ts";
import { since } from "../levels.ts";

/*
 * These schemas describe what a node tells the others about itself. Operators see all of it on
 * their terminals, and the scheduler adds up the numbers. So every value has a limit.
 */

/**
 * The largest amount of a resource that a node may report. It is far more than any real machine
 * has, but sums of such numbers are still exact.
 */
export const MAX_FIGURE = 1_000_000_000_000;
/**
 * The maximum number of addresses that a node may report. It is this high because a host with many
 * containers has a network interface for each container network.
 */
export const MAX_ADDRESSES = 100;

/** The maximum number of volumes that a node reports. */
export const MAX_NODE_VOLUMES = 1000;

export const MAX_COMPOSE_PROJECTS = 500;

const line = z.string().refine(isLine, "must be a single line of at most 1,000 characters");
export const figureSchema = countSchema.max(MAX_FIGURE);
const port = z.int().min(1).max(65_535);
const resources = z.object({
  cpuMilli: figureSchema,
  memoryMib: figureSchema,
  diskMib: figureSchema,
});

/** Which disk is almost full: that of the Docker engine, or that of the node's data folder. */
export const diskPressureSchema = z.object({
  disk: z.enum(["engine", "data"]),
  lacks: z.enum(["bytes", "inodes"]),
});

export const addressesSchema = z.array(line).max(MAX_ADDRESSES);
export const versionSchema = z.string().regex(/^[\w.+-]{1,64}$/);
export const uniqueNodeNameSchema = z.string().regex(UNIQUE_NODE_NAME);

/**
 * What a node tells the others about itself. Unknown fields are ignored, because a node with a
 * newer version of orch may send them.
 */
export const nodeFactsSchema = z.object({
  name: z.string().regex(NODE_NAME),
  /**
   * The node's libp2p addresses without its peer id. They may change at any time, so they are only
   * hints.
   */
  addresses: addressesSchema,
  datacenter: line,
  labels: z.record(z.string().regex(LABEL_KEY), line),
  os: line,
  arch: line,
  /** The machine's capacity, without the part that is reserved for the system. */
  resources,
  /** The whole machine, as the Docker API shows it. */
  hardware: resources.omit({ diskMib: true }).optional(),
  /** The GPUs and generic resources. Absent if there are none. */
  devices: z.array(deviceSchema).max(MAX_DEVICES).optional(),
  /** Absent means that a task waits until enough GPUs are free. */
  gpuUse: gpuUseSchema.optional(),
  drivers: z.array(driverSchema),
  /** The id that the node's Docker engine gave itself. Null if the node has no such engine. */
  engineId: line.nullable(),
  /** Absent if the node has no engine, or does not know its version. */
  engineVersion: line.optional(),
  /** The names of the engine's volumes, sorted. Absent if the node does not know them now. */
  volumes: z.array(line.max(255)).max(MAX_NODE_VOLUMES).optional(),
  /** The engine's Compose projects with containers. `folder` is the job name of their folder. */
  composeProjects: z
    .array(z.object({ name: line.max(63), folder: line.max(63), isRunning: z.boolean() }))
    .max(MAX_COMPOSE_PROJECTS)
    .optional(),
  /** Null if the node's disks have enough room. */
  diskPressure: diskPressureSchema.nullable(),
  /** Absent if the node has not said anything about the overlay. */
  overlay: overlayFactsSchema.optional(),
  /** Absent until the node has read them. Its record keeps the last ones meanwhile. */
  firewall: since(5, firewallFactsSchema.optional()),
  engineBindings: since(5, engineBindingsSchema.optional()),
  /** Where users reach the node's published ports: an IP address or host name. */
  publishAddress: line,
  /**
   * If a service names no host port, the scheduler chooses one from this range, which includes both
   * ends.
   */
  portRange: z.object({ first: port, last: port }),
  orchVersion: versionSchema,
  /** The highest feature level that this node supports. See feature-level.ts. */
  featureLevel: countSchema,
  /** False for a node that was started with --no-vote. */
  mayVote: z.boolean(),
  /** False for a node that was started with --no-worker. */
  mayWork: z.boolean(),
  /** The kernel's id of this boot. Only a node that can reboot its machine reports it. */
  bootId: line.optional(),
  /** Set from when the machine begins to shut down. The node's next process starts without it. */
  isShuttingDown: z.literal(true).optional(),
  /** A recent kill for lack of memory. `isAtLimit`: only a control group had none left. */
  oomKill: z.object({ program: line, cgroup: line, isAtLimit: z.boolean() }).optional(),
});

/** A change of a node's labels. The value null removes a label. */
export const labelChangeSchema = z.object({
  labels: z.record(z.string().regex(LABEL_KEY), line.nullable()),
  /** Null if the datacenter stays. */
  datacenter: line.min(1).nullable(),
});

/** The name that a client of the Docker API gave to a node, or empty. Nothing else reads it. */
export const nodeTitleSchema = line;

/** What a user can make of a node. `member` is a full member. */
export const roleSchema = z.enum(["member", "worker"]);

/** A member of the cluster, in the replicated state. */
export const nodeRecordSchema = nodeFactsSchema.extend({
  name: uniqueNodeNameSchema,
  id: nodeIdSchema,
  /** The node's number in Raft. It is assigned at admission and never reused. */
  raftId: raftIdSchema,
  /** Absent if the node still has its first raft id. */
  firstRaftId: raftIdSchema.optional(),
  liveness: z.enum(["ready", "down"]),
  /**
   * When `liveness` last changed, by the manager's clock. If it has never changed, this is the time
   * of the admission.
   */
  livenessAtMs: countSchema,
  livenessIndex: countSchema,
  /**
   * How often the node went down in a row. The count starts again after the node has been ready for
   * FLAP_RESET_MS.
   */
  downs: countSchema,
  /**
   * Whether the node was told to leave. Such a node gets no more tasks, and stays a member until it
   * is removed.
   */
  leaving: z.boolean(),
  /**
   * Whether a leaving node is removed without waiting for its tasks, because a user asked for its
   * removal. If the node is not leaving, this has no meaning.
   */
  removing: z.boolean(),
  /**
   * A cordoned node keeps its tasks but gets no new ones. A draining node also gives its tasks to
   * other nodes. Absent if the node is neither.
   */
  availability: z.enum(["cordoned", "draining"]).optional(),
  /**
   * Present if the node must become empty, because it leaves or is drained by force. Tasks that
   * cannot move stop at once. Those that have not moved by this time stop then.
   */
  emptyByMs: countSchema.optional(),
  /** The labels and datacenter in the node's own settings. Absent if no user has changed them. */
  declared: nodeFactsSchema.pick({ labels: true, datacenter: true }).optional(),
  /** The name in the node's own settings, if the node was renamed or got a number. */
  declaredName: uniqueNodeNameSchema.optional(),
  /** The addresses that were guessed at the admission. Empty without NAT, and absent if unknown. */
  guessed: addressesSchema.optional(),
  /** The last change of the labels, the availability or the title. */
  edit: z.object({ index: countSchema, atMs: countSchema, title: nodeTitleSchema }).optional(),
  /** What users have set or removed. The node's own settings cannot change it. */
  overridden: z.object({ labelKeys: z.array(z.string()), hasDatacenter: z.boolean() }).optional(),
  /**
   * When the node's Docker engine stopped answering, by the manager's clock. Null if it answers, or
   * if the node never had one.
   */
  engineLostAtMs: countSchema.nullable(),
  /**
   * The index of the log entry that recorded the loss of the engine. Zero if the node never lost
   * its engine.
   */
  engineLostIndex: countSchema,
  /**
   * The engine's volumes that are ignored when tasks are placed, because a user told orch to forget
   * them, or because they were created for a task that never started.
   */
  ignoredVolumes: z.array(z.object({ name: z.string(), sinceMs: countSchema })).optional(),
  /** The engine's volumes that lay here unused while a task used their name on another node. */
  outdatedVolumes: z.array(z.string()).optional(),
  /** Present while `isShuttingDown` is. First tasks move away, and then the node stops the rest. */
  shutdown: z.object({ phase: z.enum(["moving", "stopping"]), sinceMs: countSchema }).optional(),
  /** The last `bootId`. It outlasts a session that began before the node knew the feature level. */
  lastBootId: line.optional(),
  /** From when replicas are spread again, because the node is back from a reboot or an illness. */
  spreadFromMs: countSchema.optional(),
  reboot: rebootSchema.optional(),
  /** Present if the node works badly, or once did. */
  degradation: degradationSchema.optional(),
  /** Absent for a full member. A node is `demoting` until it has left Raft. */
  role: z.enum(["demoting", "worker"]).optional(),
  /** A worker's addresses when it became one. Constraints on `node.ip` believe no later ones. */
  trustedAddresses: nodeFactsSchema.pick({ publishAddress: true, addresses: true }).optional(),
  /** The node's part of the overlay. Absent if it has never carried the overlay. */
  subnet: subnetSchema.optional(),
  joinedAtMs: countSchema,
  /** The log index at which the node was given its raft id. */
  admittedIndex: countSchema,
  modifiedIndex: countSchema,
});
