import { z } from "zod";
import { countSchema } from "./ids.ts";

/** At most one day. */
const durationMs = countSchema.max(86_400_000);

/** `update_config` or `rollback_config`. state/jobs/rollout.ts has the defaults of absent fields. */
const configSchema = z.strictObject({
  /** How many slots are replaced at the same time. 0 means all. */
  parallelism: countSchema.max(100_000).optional(),
  delayMs: durationMs.optional(),
  monitorMs: durationMs.optional(),
  failureAction: z.enum(["pause", "continue", "rollback"]).optional(),
  maxFailureRatio: z.number().min(0).max(1).optional(),
  order: z.enum(["stop-first", "start-first"]).optional(),
});

/** The fields of a service that say how its tasks are replaced. */
export const rolloutFields = {
  update: configSchema.optional(),
  rollback: configSchema.optional(),
  /** A new task of a rollout has failed if it is not up this long after it was free to start. */
  progressDeadlineMs: durationMs.min(1).optional(),
};
