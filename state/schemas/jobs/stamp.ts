import { z } from "zod";
import { isPlain } from "../../../lib/plain.ts";
import { MAX_FLAGS_LENGTH, MAX_SENDER_LENGTH } from "../../names.ts";
import { countSchema } from "../ids.ts";
import { since } from "../levels.ts";

export const commitSchema = z.object({
  /** Git has repositories with SHA-1 and with SHA-256. */
  hash: z.string().regex(/^(?:[0-9a-f]{40}|[0-9a-f]{64})$/),
  /** Whether the work tree had uncommitted changes. */
  isDirty: z.boolean(),
});

export const senderSchema = z
  .string()
  .min(1)
  .max(MAX_SENDER_LENGTH)
  .refine(isPlain, "must not contain control characters");

/** The flags of `orch run` that chose the job. Paths are relative to the folder of its file. */
export const flagsSchema = z
  .array(
    z
      .string()
      .regex(/^--(?:file|name|env-file|profile|only)=/)
      .refine(isPlain, "must not contain control characters"),
  )
  .refine((flags) => flags.join("").length <= MAX_FLAGS_LENGTH, "must be shorter");

const words = z.string().min(1).max(255).refine(isPlain, "must not contain control characters");

/** The branch of a commit, and the first line of its message. */
export const releaseSchema = z.object({ branch: words, subject: words });

/** What a client claims about a version of a job. It is not part of the job's spec. */
export const stampSchema = z
  .object({
    commit: commitSchema.optional(),
    sender: senderSchema.optional(),
    flags: flagsSchema.optional(),
    release: since(5, releaseSchema.partial().optional()),
    /** The revision of the job's variables. The cluster sets it: see state/jobs/variables.ts. */
    variables: since(5, countSchema.optional()),
  })
  .optional();
