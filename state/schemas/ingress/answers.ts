import { z } from "zod";
import { countSchema } from "../ids.ts";
import { since } from "../levels.ts";

const status = z.int().min(0).max(999);

/** A task that fails, as a proxy sees it. See decision 0133. */
export const sickTaskSchema = z.object({
  task: z.string(),
  slot: countSchema,
  status: status
    .nullable()
    .describe("What a probe got. 0 is no answer in time, and null means that only visitors fail"),
  siblings: z
    .enum(["work", "fail", "none", "unknown"])
    .describe("`unknown`: the proxy finds out whether they fail the same requests"),
  isOut: z.boolean().describe("Whether it gets no visitors"),
  forMs: countSchema,
});

/** What the probes of an update have found. See decision 0134. */
export const releaseAnswersSchema = z.object({
  /** By `routeName`, what the old version answered, or 0 if unknown. Empty: nothing is judged. */
  old: z.array(z.tuple([z.string(), status])),
  /** Whether the old version has answered since this release's last step, such as a migration. */
  afterStep: since(5, z.object({ step: z.string(), hasAnswered: z.boolean() }).optional()),
  /** The services in whose old versions a route has failed since the update of this backend. */
  needsUpdateOf: since(5, z.array(z.string()).optional()),
  /** The version before this backend's update, if the old frontend has answered with it. */
  fromVersion: since(5, countSchema.optional()),
  /** For display: what a new task gives instead. */
  awaited: z
    .object({ slot: countSchema, route: z.string(), status, isOutage: z.boolean() })
    .optional(),
});
