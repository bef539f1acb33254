import { z } from "zod";
import { since } from "./levels.ts";
import { BASE64URL, MAX_CONFIG_BYTES, SEAL_BYTES } from "../config-content.ts";
import { faultSchema } from "./fault.ts";
import { countSchema, nodeIdSchema } from "./ids.ts";
import { keySchema, textSchema } from "./text.ts";
import { rangeSchema } from "./overlay/overlay.ts";
import { storedNameSchema, nameSchema } from "./services/service.ts";
import { keysSchema } from "./access/keys.ts";
import { degradedPolicySchema } from "./nodes/degradation.ts";

/** The maximum length of a content in base64url. */
const MAX_CONFIG_CHARACTERS = Math.ceil(((MAX_CONFIG_BYTES + SEAL_BYTES) * 4) / 3);

/**
 * The values of the replicated state that are not rows of a table. All are 0 or empty until the
 * cluster is founded.
 */
export const clusterRecordSchema = z.object({
  clusterId: z.string(),
  joinSecret: z.string(),
  /** The last replacement of the member secret. The first secret is only in the identities. */
  renewal: z.object({ memberSecret: z.string(), index: countSchema, atMs: countSchema }).optional(),
  /** The last nodes that were removed. One that was off is told so when it proves its key. */
  removedNodes: z.array(nodeIdSchema).optional(),
  overlayRange: rangeSchema,
  /** The log index of the last command that was applied. */
  lastIndex: countSchema,
  /** The log index at which a node or a secret of connections last changed. */
  membersIndex: countSchema,
  /** The highest raft id that was given to a node. */
  lastRaftId: countSchema,
  /** The feature level, which limits what log entries may contain (see feature-level.ts). */
  featureLevel: countSchema,
  /**
   * The highest version of any config or secret that was removed. The versions of new ones start
   * above it.
   */
  configFloor: countSchema,
  /** The highest version of any job that was removed. The versions of new jobs start above it. */
  jobFloor: countSchema,
  /** The log index of the newest command whose outcome was removed from the cache. */
  forgottenIndex: countSchema,
  /** The log index at which the mass-failure hold was last released, or 0 if it never was. */
  holdReleasedIndex: countSchema,
  /** No log holder keeps the entries up to this index. Absent if none must go. */
  purgedIndex: countSchema.optional(),
  /** What is done about degraded nodes. Absent means `treat`. */
  degradedPolicy: degradedPolicySchema.optional(),
  /** Absent until a key is replaced. */
  keys: keysSchema.optional(),
  /** The time of the last command, by the cluster clock. */
  timeMs: countSchema,
  /** The offset that converts a time of the cluster clock to the date that people see. */
  dateOffsetMs: z.int(),
});

/** The content in base64url without padding. A secret's content is sealed. */
const data = z
  .string()
  .max(MAX_CONFIG_CHARACTERS)
  .regex(BASE64URL, "must be base64url without padding");

/** The labels of a config or secret. Only clients of the Docker API read them. */
export const configLabelsSchema = z.record(keySchema, textSchema);

/** A config or secret: a piece of content with a name and a version. */
export const configSchema = z.object({
  name: storedNameSchema,
  /** The job that it came with and belongs to. Null if a user manages it. */
  job: nameSchema.nullable(),
  version: countSchema.min(1),
  data,
  labels: configLabelsSchema.optional(),
  /** Set if a user has removed it, but an unfinished update still needs the content. */
  isRemoved: z.literal(true).optional(),
  /** Set if it has taken the name of such a one. Earlier versions are for that update only. */
  firstVersion: countSchema.optional(),
  /**
   * Set if a user has put this secret at level 5 or later, so that it is never read as
   * Windows-1252. One from a backup may be older, and the logins of a job are checked on arrival.
   */
  isTextStrict: since(5, z.literal(true)).optional(),
  /** The earlier versions that jobs or tasks still use, oldest first. */
  older: z.array(z.object({ version: countSchema.min(1), data })),
  createdAtMs: countSchema,
  updatedAtMs: countSchema,
  modifiedIndex: countSchema,
});

/**
 * The result of a command. `version` is the version that the job or config has after the command.
 * Null if the command was not about a job or config, or removed the config.
 */
export const outcomeSchema = z.discriminatedUnion("kind", [
  z.object({ kind: z.literal("done"), changed: z.boolean(), version: countSchema.nullable() }),
  z.object({ kind: z.literal("refused"), fault: faultSchema }),
]);

/** The outcome of the first command that came with an idempotency key. */
export const cachedOutcomeSchema = z.object({
  key: z.string(),
  /**
   * A hash of the command. It shows whether a later command with the same key is a different one.
   */
  command: countSchema,
  outcome: outcomeSchema,
  /** The log index of the command. */
  index: countSchema,
});

/** The first chunk of a snapshot, without the version of its format. */
export const snapshotHeadSchema = clusterRecordSchema.extend({
  /** The digest of all changes that led to the state. */
  hash: z.string().regex(/^[0-9a-f]{16}$/),
});

export const backupHeadSchema = z.object({
  /** The version of the backup format. */
  orchBackup: z.literal(1),
  clusterId: z.string(),
  /** The log index of the last command that the backup includes. */
  index: countSchema,
  /** When the backup was made, in ISO 8601 format and UTC. */
  time: z.string(),
  orchVersion: z.string(),
  /**
   * The salt for deriving the secrets' key from the passphrase. Null if the backup has no secrets.
   */
  secretsSalt: z.string().nullable(),
});

export const backupEndSchema = z.object({
  /** How many lines come before this last one. */
  lines: countSchema,
  /** The SHA-256 hash of those lines, in hexadecimal. */
  sha256: z.string(),
});
