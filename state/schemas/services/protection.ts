import { z } from "zod";
import { countSchema, nodeIdSchema } from "../ids.ts";
import { mountTargetSchema } from "./mount.ts";
import { since } from "../levels.ts";

export const MAX_COPIES = 5;
export const MIN_EVERY_MS = 10_000;
export const MIN_PAUSE_MS = 100;
export const MAX_PAUSE_MS = 600_000;
export const MIN_BYTES_PER_SECOND = 1024;

export const backupTargetNameSchema = z
  .string()
  .regex(/^[a-z0-9][a-z0-9-]{0,39}$/, "must have 1 to 40 small letters, digits and dashes");

/** How a service's data is kept safe. `protectionOf` fills in what is absent. */
export const protectionSchema = z.strictObject({
  /** The mount that it is for. Null means all data, but gives absolute paths no copies. */
  target: mountTargetSchema.nullable(),
  /** Whether each write is confirmed only when a second node has it too. */
  mirror: since(5, z.boolean()).optional(),
  /** How many other nodes keep a copy. */
  copies: z.int().min(0).max(MAX_COPIES).optional(),
  everyMs: z.int().min(MIN_EVERY_MS).optional(),
  maxPauseMs: z.int().min(MIN_PAUSE_MS).max(MAX_PAUSE_MS).optional(),
  /** The bandwidth of each copy. Moves are not limited. */
  bytesPerSecond: z.int().min(MIN_BYTES_PER_SECOND).optional(),
  /**
   * Recovers without a user, `afterMs` after the owner went down, from a copy that is not older.
   */
  recover: z.strictObject({ afterMs: countSchema, maxAgeMs: countSchema }).optional(),
  /** The only backup target that gets the data. True means all of them, and false none. */
  backup: z.union([z.boolean(), backupTargetNameSchema]).optional(),
  /** False keeps the data out of snapshots. `required` lifts their time limits and exceptions. */
  snapshot: z.union([z.boolean(), z.literal("required")]).optional(),
});

/**
 * Each request for backups gets a name from its time and log index. That is in the log before any
 * upload, and a clone of the cluster never has the same one.
 */
export const roundsSchema = z.array(z.string());

/** Says which snapshots in a repository are those of one cluster. */
export const lineageSchema = z.object({
  /** The cluster's id when the target was added. `orch cluster recover` does not change it. */
  cluster: z.string(),
  /** The clusters from which it was restored, and the date of each restore. */
  ancestors: z.array(
    z.object({
      cluster: z.string(),
      untilMs: countSchema,
      /** The rounds of other writers with that id, such as a clone. */
      except: roundsSchema.optional(),
    }),
  ),
});

/** A restic repository. Its password and its credentials are a secret. */
export const backupTargetSchema = z.object({
  name: backupTargetNameSchema,
  /** The first alternative that fits decides the level. */
  repository: since(
    5,
    z
      .string()
      .max(4096)
      .regex(/^sftp:/),
  ).or(z.string().min(1).max(4096)),
  /** Null if backups are made only on request. */
  everyMs: z.int().min(MIN_EVERY_MS).nullable(),
  /** How often each job's backup is verified. Absent or null if only on request. */
  verifyEveryMs: z.int().min(MIN_EVERY_MS).nullable().optional(),
  keep: z.object({
    last: z.int().min(1),
    daily: countSchema,
    weekly: countSchema,
    monthly: countSchema,
  }),
  lineage: lineageSchema.optional(),
  /** The backup from which the cluster is being restored. Meanwhile the target gets no backups. */
  restoring: z.object({ cluster: z.string(), atMs: countSchema }).nullable().optional(),
  /** Set if the repository is on a disk of this node's own machine, and so is lost with it. */
  onNode: nodeIdSchema.optional(),
  /** Who has made the snapshots under the cluster's id. The last of `own` is the present round. */
  rounds: z.object({ own: roundsSchema, foreign: roundsSchema, accepted: roundsSchema }).optional(),
  /** What restic has found. It stays until a check passes. */
  damage: z.string().optional(),
});

/** What a node has learned about a repository during an upload. */
export const findingsSchema = z.object({
  /** Whether it is on a disk of the node's machine. */
  isLocal: z.boolean(),
  /** All rounds that have snapshots under the cluster's id. Absent if some could not be read. */
  rounds: roundsSchema.optional(),
  /** Set if a check has passed that would have found the known damage. */
  isSound: z.literal(true).optional(),
  /** Set if the state was saved, whatever has failed afterwards. */
  isSaved: z.literal(true).optional(),
});

export const backupTargetRowSchema = backupTargetSchema.extend({
  createdAtMs: countSchema,
  /** When the latest round began. Everything with an older backup needs another one. */
  roundAtMs: countSchema.nullable(),
  /** The moment of the latest backup of the cluster's state. */
  savedAtMs: countSchema.nullable(),
});
