import { z } from "zod";
import { runSchema, scheduleSchema } from "../state/schemas/batch.ts";
import type { DataOf } from "../state/schemas/data.ts";
import { jobSpecSchema, originSchema } from "../state/schemas/job.ts";
import { count, problemSchema, time, writeSchema } from "./common.ts";

const plainTime = z.iso.datetime();

export const rolloutViewSchema = z
  .object({
    kind: z.enum(["update", "rollback"]),
    state: z.enum(["running", "paused", "done"]),
    version: z.int().min(0).describe("The version of the job that started it"),
    updated: z.int().min(0).describe("How many slots have that version"),
    message: z.string().describe("How far it has come, and what it waits for"),
    failure: z
      .string()
      .nullable()
      .describe("The latest failure, or the one that caused an automatic rollback"),
  })
  .describe("The last update or rollback; absent if the service had none or is stopped");
export interface RolloutView extends DataOf<typeof rolloutViewSchema> {}

const runViewSchema = runSchema.pick({ number: true, state: true }).extend({
  isUnknown: z
    .literal(true)
    .optional()
    .describe("The run counts as failed only until a node that is away brings its result"),
  dueAt: plainTime,
  startedAt: plainTime,
  finishedAt: plainTime.nullable(),
  tasks: z.array(z.string()).describe("The ids of the run's first ten tasks"),
});
export interface RunView extends DataOf<typeof runViewSchema> {}

export const scheduleViewSchema = scheduleSchema.omit({ history: true }).extend({
  nextAt: plainTime
    .nullable()
    .describe(
      "When the next run is due; null if none is, or if the manager has not computed the date yet",
    ),
  skipped: z.int().min(0).describe("How often a due run did not begin"),
  runs: z.array(runViewSchema).describe("The newest run comes first"),
});
export interface ScheduleView extends DataOf<typeof scheduleViewSchema> {}

const lossRuleSchema = z
  .object({
    rule: z.enum(["moves", "waits-for-data", "not-replaced"]),
    afterMs: z
      .int()
      .min(0)
      .describe("How long a task that moves waits first, because of replace_after or its lease"),
  })
  .describe("What happens to a task whose node is lost");
export interface LossRuleView extends DataOf<typeof lossRuleSchema> {}

export const serviceSchema = z.object({
  name: z.string(),
  type: z.enum(["service", "system", "batch", "system-batch"]),
  schedule: scheduleViewSchema.optional(),
  failed: count.optional().describe("How many batch tasks have failed and are not tried again"),
  unknown: count.optional().describe("How many batch tasks have an unknown outcome"),
  image: z.string().nullable(),
  partition: z
    .enum(["at-least-one", "at-most-one"])
    .describe("What happens to a task whose node cannot be reached"),
  whenLost: lossRuleSchema,
  replicas: count,
  running: count.describe("How many tasks run, without those that wait for their next attempt"),
  healthy: count.describe("How many of these have passed their last health check, or have none"),
  complete: count.describe("How many tasks have done their work and need not run again"),
  ended: count
    .exactOptional()
    .describe("How many of these are no batch work, and no other service waits for them"),
  rollout: rolloutViewSchema.exactOptional(),
  outdated: count.describe("How many tasks run an earlier version and will be replaced"),
  desired: count.describe("How many tasks should run now; 0 if the service is stopped"),
  message: z
    .string()
    .describe(
      "Why some tasks do not run, and which lost tasks may still run on a node that is down; otherwise empty",
    ),
});
export interface ServiceView extends DataOf<typeof serviceSchema> {}

export const jobSchema = z.object({
  name: z.string(),
  origin: originSchema
    .nullable()
    .describe("Where the present version came from; null if the client did not say it"),
  version: count,
  status: z.enum(["pending", "running", "degraded", "complete", "failed", "stopped", "removing"]),
  services: z.array(serviceSchema),
  createdAt: time,
  updatedAt: time,
});
export interface JobView extends DataOf<typeof jobSchema> {}

export const jobWithSpecSchema = jobSchema.extend({
  stopped: z.array(z.string()).describe("The services that the user has stopped"),
  spec: jobSpecSchema,
  configs: z
    .array(z.object({ name: z.string(), data: z.string() }))
    .describe("The contents of the job's own configs in base64url; large ones are left out"),
});
export interface JobSpecView extends DataOf<typeof jobWithSpecSchema> {}

export const jobPutSchema = writeSchema.extend({
  name: z.string(),
  warnings: z.array(problemSchema).describe("Parts of the file that have no effect"),
});
export interface JobPutView extends DataOf<typeof jobPutSchema> {}
