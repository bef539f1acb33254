import { z } from "zod";
import { since } from "../../../../state/schemas/levels.ts";
import { pathSchema, seedSchema } from "../../../../state/schemas/services/mount.ts";

const userSchema = z.object({ name: z.string(), seed: seedSchema, sources: z.array(pathSchema) });

/** Asks the node of a path what a new seed would change there, before the job is submitted. */
export const EDITS = {
  schema: since(
    5,
    z.object({
      kind: z.literal("edits"),
      job: z.string(),
      seed: seedSchema,
      /** The services that mount the path in the job's present version, and those that will. */
      before: z.array(userSchema),
      after: z.array(userSchema),
      /** Except in a plan, the node notes what it has compared. It changes no file of the job. */
      mode: z.enum(["plan", "run", "overwrite"]),
    }),
  ),
  answer: z.object({
    /** The services that must start again. */
    changed: z.array(z.string()),
    /** Continues "cannot be updated, because". Null if nothing is in the way. */
    conflict: z.string().nullable(),
  }),
} as const;

export type EditsAsked = z.infer<typeof EDITS.schema>;
export type EditsAnswer = z.infer<typeof EDITS.answer>;
