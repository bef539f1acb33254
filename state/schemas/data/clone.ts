import { z } from "zod";
import { faultSchema } from "../fault.ts";
import { countSchema, nodeIdSchema } from "../ids.ts";
import { domainSchema } from "../ingress/ingress.ts";
import { nameSchema } from "../services/service.ts";
import { since } from "../levels.ts";

/* A job that has the data of another one, and is kept from the real world. See decision 0136. */

const text = z.string();

/** What an isolated job may do only when a user allows it. */
export const permissionSchema = z.enum(["outbound", "schedules", "backups"]);

/** One record of the clone, and the record of the original that fills it. */
const dataSchema = z.object({
  name: text,
  slot: z.int().min(1),
  origin: text,
  node: nodeIdSchema,
  anonymous: z.object({ service: text, targets: z.array(text) }).optional(),
  /** The id in restic, if it comes from a backup. */
  backup: text.optional(),
  /** Set for a path of the machine, which stays where it is when its job gets another name. */
  isInPlace: z.literal(true).optional(),
});

export const cloneSourceSchema = z.discriminatedUnion("kind", [
  z.object({ kind: z.literal("now") }),
  z.object({ kind: z.literal("snapshot"), id: countSchema }),
  z.object({ kind: z.literal("backup"), target: text }),
]);

export const clonePlanSchema = z.object({
  name: nameSchema,
  of: text,
  /** A `trial` is a job of a restored cluster. A `rename` is not isolated. */
  purpose: z.enum(["clone", "verify", "rename", "trial"]),
  /** Tells a repeated request from another one. */
  key: text,
  source: cloneSourceSchema,
  /** The version of the original. */
  version: countSchema,
  /** The data has all writes before this time. Null until that is known. */
  dataAtMs: countSchema.nullable(),
  data: z.array(dataSchema),
  /** The data that the source lacks, as users name it. */
  empty: z.array(text),
  /** The services that are left out, and those that stay stopped. */
  without: z.array(text),
  stopped: z.array(text),
  domain: domainSchema.nullable(),
  allowed: z.array(permissionSchema),
});

/** What a restore needs to know of an isolated job. */
export const isolationSchema = clonePlanSchema
  .pick({ of: true, without: true, domain: true, allowed: true })
  .extend({ purpose: z.enum(["clone", "trial"]) });

/**
 * A clone that is complete is `done`. One that has failed, was checked or was deleted goes through
 * `stop` and `remove`, and is then `gone`.
 */
export const clonePhaseSchema = z.enum([
  "queued",
  "snapshot",
  "data",
  "check",
  "done",
  "stop",
  "remove",
  "gone",
]);

export const cloneSchema = clonePlanSchema.extend({
  /** The log index of the request. */
  index: countSchema,
  createdAtMs: countSchema,
  phase: clonePhaseSchema,
  phaseAtMs: countSchema,
  /** The log index of the last step, and so of this phase's operations. */
  phaseIndex: countSchema,
  /** The id of the temporary snapshot of the original, from which the clone gets its data. */
  snapshot: countSchema.optional(),
  failure: faultSchema.nullable(),
  /** Set if the record of a rename stays only to keep its jobs from writing to the same data. */
  isPast: since(5, z.literal(true).optional()),
  /** The last verification that has passed. */
  proof: z
    .object({
      atMs: countSchema,
      tookMs: countSchema,
      dataAtMs: countSchema,
      omitted: z.array(text),
    })
    .optional(),
  /** Why the last verification has failed. It stays while the next one runs. */
  doubt: z.object({ atMs: countSchema, failure: faultSchema }).optional(),
});

export const cloneUserCommands = [
  /** Removes a clone with its data. `check` is set if that ends a verification. */
  z.object({
    kind: z.literal("clone-remove"),
    job: text,
    check: z.object({ index: countSchema, failure: faultSchema.nullable() }).optional(),
  }),
  z.object({
    kind: z.literal("clone-allow"),
    job: text,
    permissions: z.array(permissionSchema),
    isAllowed: z.boolean(),
  }),
  /** Records a verification that could not even begin. */
  z.object({ kind: z.literal("clone-fail"), plan: clonePlanSchema, failure: faultSchema }),
] as const;

/** Ends `phase`. It is skipped if the clone is in another one, or must still wait. */
export const cloneStepSchema = z.object({
  kind: z.literal("clone-step"),
  job: text,
  index: countSchema,
  phase: clonePhaseSchema,
});
