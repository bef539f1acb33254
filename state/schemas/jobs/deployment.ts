import { z } from "zod";
import { countSchema } from "../ids.ts";
import { since } from "../levels.ts";

export const deploymentFailureSchema = z.object({
  code: z.string(),
  routeCode: z.string().optional(),
  cause: z.string(),
  task: z.string().nullable(),
});

/** The last request for a job to run, and what has come of it. See decision 0102. */
export const deploymentSchema = z.object({
  /** The log index of the request. */
  index: countSchema,
  version: countSchema,
  /** Lower than `version` if it has taken over deployments that were in progress. */
  firstVersion: countSchema,
  startedAtMs: countSchema,
  /** The services whose routes must answer. Absent stands for all. */
  only: since(5, z.array(z.string()).optional()),
  /** Null while it is in progress. It never changes afterwards. */
  end: z.object({ atMs: countSchema, failure: deploymentFailureSchema.nullable() }).nullable(),
});
