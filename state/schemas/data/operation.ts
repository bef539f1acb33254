import { z } from "zod";
import {
  dataResultSchema,
  generationSchema,
  originsSchema,
  partSchema,
  volumePartsSchema,
} from "./order.ts";
import { faultSchema } from "../fault.ts";
import { countSchema, mirrorSetIdSchema, nodeIdSchema } from "../ids.ts";
import { since } from "../levels.ts";
import { stampSchema } from "../jobs/stamp.ts";
import { backupTargetSchema } from "../services/protection.ts";
import { provenanceSchema } from "./lineage.ts";
import { mirrorStepSchema } from "./mirror-set.ts";

const text = z.string();
const volume = z.object({ volume: text, slot: z.int().min(1) });

/** A snapshot of a job's data. Its `id` is the log index of its request. */
const snapshotSchema = z.object({
  id: countSchema,
  job: text,
  version: countSchema,
  /** The steps of that version whose work the data has. */
  completedSteps: since(5, z.array(text)).optional(),
});

/** What a user or a schedule asks for. If `node` is null, the manager chooses. */
export const dataRequestSchema = z.discriminatedUnion("kind", [
  /** `paths`: the absolute paths of the machine that may move too. */
  volume.extend({
    kind: z.literal("move"),
    node: nodeIdSchema.nullable(),
    paths: z.array(text),
    /** Set if the data moves into its job's mirror set, or out of it, often on one node. */
    isMirrored: since(5, z.boolean()).optional(),
  }),
  volume.extend({ kind: z.literal("copy") }),
  /** `omitsPaths`: it leaves out the absolute paths without a setting, as they may make it fail. */
  volume.extend({
    kind: z.literal("backup"),
    target: text,
    omitsPaths: since(5, z.literal(true)).optional(),
  }),
  z.object({ kind: z.literal("state-backup"), target: text }),
  /** `despiteOwner`: the kept data also replaces that of an owner that is up. */
  volume.extend({
    kind: z.literal("recover"),
    node: nodeIdSchema,
    generation: generationSchema,
    despiteOwner: z.boolean(),
    /** Set if the job also returns to the version of this snapshot. */
    snapshot: snapshotSchema.optional(),
    /** Set if the snapshot itself may become the data, for want of room for a copy. */
    mayConsume: z.literal(true).optional(),
  }),
  /** Captures a job's data on one node. Only `snapshot-create` and deployments ask for this. */
  z.object({
    kind: z.literal("snapshot"),
    snapshot: snapshotSchema,
    /** The services whose new tasks wait for it. Empty if a user has asked. */
    awaiting: z.array(text),
    /** Set once one of these tasks waits for nothing else. */
    isDue: z.boolean(),
    /** Whether the deployment fails without it. */
    isRequired: z.boolean(),
    /** Set for a rollback, whose user must not wait long. */
    isUrgent: z.literal(true).optional(),
  }),
  /** `others`: further volumes of the dataset that are taken from the snapshot. */
  volume.extend({
    kind: z.literal("restore"),
    others: z.array(volume),
    node: nodeIdSchema.nullable(),
    target: text,
    snapshot: text,
    dateMs: z.int(),
  }),
  /** `name`: the name of a volume in the node's engine. */
  z.object({ kind: z.literal("delete"), node: nodeIdSchema, name: text }),
]);

export const phaseSchema = z.enum([
  "queued",
  "precopy",
  "capture",
  "send",
  "upload",
  "stage",
  "download",
  "stop",
  "final",
  "install",
  "remove",
  "done",
  "failed",
  "cancelled",
]);

/** A move, copy, backup, recovery, restore or deletion. It stays for a while after its end. */
export const dataOperationSchema = z.object({
  id: generationSchema,
  /** The log index of the request. */
  index: countSchema,
  request: dataRequestSchema,
  /** Who has asked for the restore of a snapshot. The job's history gets it with the version. */
  author: z.object({ stamp: stampSchema, by: text.optional() }).optional(),
  isScheduled: z.boolean(),
  /** `isCovered`: the operation has data for it. If not, it starts empty on a new owner. */
  volumes: z.array(
    volumePartsSchema.extend({
      isCovered: z.boolean(),
      /** The mirror set into which the target puts the data. */
      into: since(5, mirrorSetIdSchema).optional(),
    }),
  ),
  /** The owner at the time of the request. Null for a backup of the state. */
  source: nodeIdSchema.nullable(),
  /** Empty while it is queued, or if only the source acts. */
  targets: z.array(nodeIdSchema),
  phase: phaseSchema,
  phaseAtMs: countSchema,
  /** The nodes that have ended their orders of this phase, or of the last one that had orders. */
  results: z.array(dataResultSchema.extend({ node: nodeIdSchema })),
  generation: generationSchema,
  /** The data has all writes before this time. */
  dataAtMs: countSchema,
  failure: faultSchema.nullable(),
  createdAtMs: countSchema,
  provenance: provenanceSchema.optional(),
  /** Set if it uses the second capture. */
  isSpare: z.literal(true).optional(),
  /** Set if it gives a clone its first data. */
  origins: originsSchema,
  takesOrigins: z.literal(true).optional(),
});

/** Data of a volume on a node, which no task uses. */
export const keptDataSchema = volumePartsSchema.extend({
  node: nodeIdSchema,
  nodeName: text,
  engineId: text.nullable(),
  /**
   * `copy`: a newer copy replaces it. `aside`: only a user deletes it. `left`: the same, but it is
   * still in the volume's place, where no task may start with it. `forgotten`: it becomes `left`
   * when the volume is used on another node. `work`: a capture or incoming data.
   */
  kind: z.enum(["copy", "aside", "left", "forgotten", "work"]),
  generation: generationSchema,
  /** The data has all writes before this time. */
  atMs: countSchema,
  bytes: countSchema.nullable(),
  /** Set if an unfinished install may have left a mixture. */
  isPartial: z.literal(true).optional(),
  /** Set until the install that should set it aside has ended well. It may not exist. */
  isUnconfirmed: z.literal(true).optional(),
  /** Set if a move has left it, so the volume has all its writes. */
  isMoved: z.literal(true).optional(),
  /** Set if it was replaced because it had gone back to an earlier time. */
  hasGoneBack: z.literal(true).optional(),
  /** Set if it was the last copy before somebody made the folder of `volume` anew. */
  remade: z.object({ volume: text, index: countSchema }).optional(),
  /** Set if the node was told to delete it, and has answered that the files are not its own. */
  staysOnDisk: z.literal(true).optional(),
  provenance: provenanceSchema.optional(),
  /** Set if it is the last copy from working services. It stays until they work again. */
  isLastGood: z.literal(true).optional(),
  /** Set if it belongs to a snapshot, which has this many `volumes`. */
  snapshot: snapshotSchema.extend({ isAutomatic: z.boolean(), volumes: countSchema }).optional(),
  /** Set if it has only the files that a restore of single files has replaced. */
  isFiles: z.literal(true).optional(),
  /** Set while the node has yet to delete it. */
  dropped: z.object({ index: countSchema, atMs: countSchema }).optional(),
});

export const dataUserCommands = [
  /** The `version` of the outcome is the `index` of the operation. */
  z.object({
    kind: z.literal("data-request"),
    request: dataRequestSchema,
    isScheduled: z.boolean(),
  }),
  z.object({ kind: z.literal("data-cancel"), operation: text }),
  /** Deletes kept data. The generation `work` is the capture on a volume's owner. */
  z.object({
    kind: z.literal("data-prune"),
    kept: z.array(volume.extend({ node: nodeIdSchema, generation: generationSchema })),
  }),
  /** Notes that a node is about to set single files aside. */
  volume.extend({
    kind: z.literal("files-aside"),
    node: nodeIdSchema,
    part: partSchema,
    generation: generationSchema,
    bytes: countSchema,
  }),
  /** `sealed`: the new content of the target's secret. */
  z.object({
    kind: z.literal("backup-target-put"),
    target: backupTargetSchema,
    sealed: text.optional(),
  }),
  z.object({ kind: z.literal("backup-target-remove"), target: text }),
  z.object({ kind: z.literal("backup-accept"), target: text }),
  /** Backs up everything. The `version` of the outcome is the `index` of the operations. */
  z.object({ kind: z.literal("backup-round"), target: text, isScheduled: z.boolean() }),
  /** Backs up the data of one job, by default to all targets. Its outcome is like a round's. */
  z.object({ kind: z.literal("job-backup"), job: text, target: text.nullable() }),
  /** Goes on with the present data of a volume's services, whatever it lacks. */
  volume.extend({ kind: z.literal("data-accept") }),
  /** The `version` of the outcome is the id of the snapshot, and the `index` of its operations. */
  z.object({ kind: z.literal("snapshot-create"), job: text }),
  /** The manager gives a `cause`, which completes "because". */
  z.object({
    kind: z.literal("snapshot-remove"),
    job: text,
    id: countSchema,
    cause: since(5, text.optional()),
  }),
  /**
   * Returns a job's data and version to those of a snapshot. `shared` names the volumes that return
   * although other jobs use them. The `version` of the outcome is the `index` of the operations.
   */
  z.object({
    kind: z.literal("snapshot-restore"),
    job: text,
    id: countSchema,
    shared: z.array(text),
    /** Set if the rest returns although the snapshot lacks data that the file does not exclude. */
    isPartial: since(5, z.literal(true)).optional(),
    ifVersion: countSchema.nullable(),
    stamp: stampSchema,
  }),
] as const;

export const dataOwnCommands = [
  /** Gives up the data of a replica with `recover: empty`. It is skipped unless that is due. */
  z.object({ kind: z.literal("start-empty"), job: text, service: text, slot: z.int().min(1) }),
  /** Ends `phase`. It is skipped if the operation is in another one, or may not go on. */
  z.object({
    kind: z.literal("data-step"),
    operation: text,
    phase: phaseSchema,
    targets: z.array(nodeIdSchema),
    failure: faultSchema.nullable(),
  }),
  since(5, mirrorStepSchema),
  z.object({
    kind: z.literal("data-result"),
    node: nodeIdSchema,
    order: text,
    result: dataResultSchema,
  }),
] as const;
