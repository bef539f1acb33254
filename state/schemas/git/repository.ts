import { z } from "zod";
import { isPlain } from "../../../lib/plain.ts";
import { tokenDigestSchema, tokenRightsSchema } from "../access/token.ts";
import { permissionSchema } from "../data/clone.ts";
import { countSchema, nodeIdSchema } from "../ids.ts";
import { domainSchema } from "../ingress/ingress.ts";
import { commitSchema, releaseSchema } from "../jobs/stamp.ts";
import { since } from "../levels.ts";
import { nameSchema } from "../services/service.ts";

/* A job that follows a branch of a git repository. See decision 0153. */

export const MAX_HEADS = 1_000;
export const MAX_PREVIEWS = 50;
export const MAX_LOG_CHARACTERS = 16_000;
export const MAX_CAUSE_CHARACTERS = 1_000;

const text = z.string();
const line = (most: number): z.ZodString =>
  text.min(1).max(most).refine(isPlain, "must not contain control characters");
export const branchNameSchema = line(255);
const cause = text.max(MAX_CAUSE_CHARACTERS);
const { grants } = tokenRightsSchema.shape;

export const previewsSchema = z.strictObject({
  /** Each `*` stands for any text. */
  pattern: branchNameSchema,
  /** Each preview gets a subdomain of it. */
  domain: domainSchema.nullable(),
  max: z.int().min(1).max(MAX_PREVIEWS),
  /** How long a preview lasts without a push. */
  lifetimeMs: z.int().min(1_000),
  /** Whether it begins with the job's data and secrets. */
  isClone: z.boolean(),
  allowed: z.array(permissionSchema.exclude(["backups"])),
});

/** All of a repository that is no secret. */
export const repositorySettingsSchema = z.strictObject({
  url: line(1_000),
  /** Null stands for the repository's default branch. */
  branch: branchNameSchema.nullable(),
  files: z.array(line(200)).max(8),
  /** The name of the node that builds while it is up. */
  builder: line(100).nullable(),
  grants,
  previews: previewsSchema.nullable(),
});

const head = z.object({ branch: branchNameSchema, commit: commitSchema.shape.hash });

export const listingSchema = z.object({
  /** The branch that the job follows. `heads` lack it if it was deleted. */
  followed: branchNameSchema,
  heads: z.array(head).max(MAX_HEADS),
  /** The lines of OpenSSH's known_hosts that the first contact has made. */
  hostKeys: text.max(10_000),
});

export const repositorySchema = repositorySettingsSchema.extend({
  job: nameSchema,
  /** Rises with each change, so that a listing from before that change is dropped. */
  revision: countSchema,
  /** Why nothing is deployed until a user asks for it. */
  pause: z.enum(["restored", "removed"]).nullable(),
  /** Why the last listing has failed. */
  failure: cause.nullable(),
  /** Null until the first listing with these settings. */
  followed: branchNameSchema.nullable(),
  hostKeys: text,
  heads: z.array(head.extend({ seenAtMs: countSchema })),
});

/** The deployment of one commit. */
export const runSchema = releaseSchema.partial().extend({
  /** The log index at which it was queued. */
  id: countSchema,
  commit: commitSchema.shape.hash,
  status: z.enum(["queued", "building", "deploying", "deployed", "failed", "superseded"]),
  queuedAtMs: countSchema,
  /** No attempt begins before this time. */
  dueAtMs: countSchema,
  attempts: countSchema,
  /** The builder of the last attempt, and the id of that attempt's token. */
  node: nodeIdSchema.nullable(),
  token: text.nullable(),
  /** The version of the job that it has submitted. */
  version: countSchema.nullable(),
  author: line(200).optional(),
  cause,
  /** The task that has failed its deployment. */
  task: text.optional(),
  /** The grants that the commit needs and the repository lacks. */
  grants,
  log: text.max(MAX_LOG_CHARACTERS),
});

/** A branch that has a job: the one that `of` follows, or a preview. */
export const branchSchema = z.object({
  job: nameSchema,
  of: nameSchema,
  branch: branchNameSchema,
  /** The log index of its creation. */
  index: countSchema,
  /** The newest comes first. */
  runs: z.array(runSchema).min(1),
  /** Set from a user's rollback until the next run. */
  isHeld: z.literal(true).optional(),
});

const attempt = { job: text, run: countSchema, attempt: countSchema };

/** The manager's node sends all of these, except for `git-deploy`. */
export const gitCommands = [
  since(
    5,
    z.object({
      kind: z.literal("git-listing"),
      job: text,
      revision: countSchema,
      listing: listingSchema.nullable(),
      failure: cause.nullable(),
    }),
  ),
  /** Begins an attempt, whose token has a secret with this digest. */
  since(
    5,
    z.object({
      kind: z.literal("git-begin"),
      ...attempt,
      node: nodeIdSchema,
      digest: tokenDigestSchema,
    }),
  ),
  since(
    5,
    runSchema.pick({ subject: true, author: true, log: true }).extend({
      kind: z.literal("git-end"),
      ...attempt,
      /** `isTransient`: the commit is not to blame, so another attempt may succeed. */
      failure: z.object({ cause, grants, isTransient: z.boolean() }).nullable(),
    }),
  ),
  /** Deploys the newest commit of the job's branch again. */
  since(5, z.object({ kind: z.literal("git-deploy"), job: text })),
] as const;
