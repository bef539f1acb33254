import { z } from "zod";
import { deploymentSchema } from "./deployment.ts";
import { countSchema } from "../ids.ts";
import { undoneSchema } from "./rollout.ts";
import { nameSchema } from "../services/service.ts";
import { stampSchema } from "./stamp.ts";
import { since } from "../levels.ts";

/** A version of a job in a snapshot. Its services are numbers, like those of a job. */
export const versionRowSchema = z.object({
  version: countSchema,
  services: z.array(countSchema),
  /** How the version came about, in words for users. */
  cause: z.string(),
  hasFailed: z.boolean(),
  /** The size of the services, configs and secrets that the next version no longer has. */
  ownBytes: countSchema,
  createdAtMs: countSchema,
  stamp: stampSchema,
  /** Set if an automatic rollback has made the version. */
  undone: undoneSchema.optional(),
  /** Set if it has services of several versions, which nobody has submitted together. */
  isMixed: z.literal(true).optional(),
  /** The user who made it, as the cluster has checked. The stamp is only a claim. */
  by: z.string().optional(),
  /** The last snapshot of its data that the cluster has deleted. `cause` completes "because". */
  lostSnapshot: since(5, z.object({ id: countSchema, cause: z.string() }).optional()),
});

export const historyRowSchema = z.object({
  job: nameSchema,
  versions: z.array(versionRowSchema),
  deployment: deploymentSchema.optional(),
});
