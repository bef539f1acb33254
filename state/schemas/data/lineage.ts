import { z } from "zod";
import { countSchema, nodeIdSchema } from "../ids.ts";
import { since } from "../levels.ts";

/** Where a capture comes from. Its copies, backups and snapshots keep this. */
export const provenanceSchema = z.object({
  /** The time of the capture from which it descends. Null if it is the first of its branch. */
  parentMs: countSchema.nullable(),
  writer: nodeIdSchema,
  /** The version of the volume's job. Null if the job was removed. */
  version: countSchema.nullable(),
  /** Whether its services were known to work with this data. */
  hasWorked: z.boolean(),
  /** Set if they ran well themselves, and only a service that depends on them has failed. */
  hasRun: z.literal(true).optional(),
});

/** What the cluster has last seen of a part on its owner. */
const knownSchema = z.object({
  /** Tells the top folder from a new one in the same place. A single file has none. */
  folder: z.string().max(100).optional(),
  /** The mount point of its disk. */
  mount: z.string().max(4096).optional(),
  /** Set if its store is on another mount, so that no rename can replace it. */
  isMountPoint: z.literal(true).optional(),
  /** Counts its captures. The node keeps it on the data's disk, so it goes back with that disk. */
  mark: countSchema.max(1e14).optional(),
});

/** What a node sees of each part now, by its id. A missing part has no entry. */
export const sightsSchema = z.record(z.string(), knownSchema.extend({ isEmpty: z.boolean() }));

/**
 * What a node has found at an absolute path without a setting. `none`: a socket, pipe or device.
 * `refused`: it could not capture or replace the path, and `reason` completes "because".
 */
export const surveySchema = z.object({
  kind: z.enum(["data", "none", "large", "refused"]),
  reason: z.string().max(500).optional(),
});

/** Why live data does not descend from what the cluster has seen. */
export const breakSchema = z.enum(["older", "empty", "unmounted"]);

/** What a node should find. With `break`, only the known folders will do. */
export const expectationSchema = z.object({
  /** `mayBeEmpty`: nobody has named the path as data, and it may be scratch space. */
  parts: z.record(z.string(), knownSchema.extend({ mayBeEmpty: z.literal(true).optional() })),
  break: breakSchema.optional(),
});

/** Follows the live data of a record. See decision 0131. */
export const dataLineageSchema = expectationSchema.extend({
  /** The log index of the last change. */
  index: countSchema,
  capturedAtMs: countSchema.optional(),
  /** Since when the data does not descend from that of earlier copies and backups. */
  branchMs: countSchema.optional(),
  /** The same for the first branch since a user has last accepted the data. */
  firstBranchMs: since(5, countSchema.optional()),
  /** Set while its disk is so full that captures and automatic snapshots must give way. */
  isCramped: z.literal(true).optional(),
  /** How much must become free to end that. Absent if that is not known, as for inodes. */
  shortageBytes: since(5, countSchema.optional()),
  /** Set from a branch without copies until a user accepts it, if backups or snapshots exist. */
  isReplaced: z.literal(true).optional(),
  /** The writes that an automatic recovery has left on `nodeName`, until a user accepts that. */
  loss: z.object({ fromMs: countSchema, untilMs: countSchema, nodeName: z.string() }).optional(),
});
