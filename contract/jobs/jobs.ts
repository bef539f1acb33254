import { z } from "zod";
import { confinementSchema } from "../../state/schemas/services/mount.ts";
import { TAKE_OVER_ROUTES } from "./take-over.ts";
import { conditionSchema, deploymentSchema } from "../conditions.ts";
import { runSchema, scheduleSchema } from "../../state/schemas/services/batch.ts";
import { contentSchema } from "../../state/schemas/command.ts";
import { tallySchema } from "../../state/schemas/services/canary.ts";
import type { DataOf } from "../../state/schemas/data-of.ts";
import { routeSchema } from "../../state/schemas/ingress/ingress.ts";
import {
  jobSpecSchema,
  originSchema,
  restoredVersionSchema,
} from "../../state/schemas/jobs/job.ts";
import { nameSchema } from "../../state/schemas/services/service.ts";
import { volumeRecordSchema } from "../../state/schemas/data/volume.ts";
import { count, faultSchema, problemSchema, shape, time, writeSchema } from "../common.ts";
import { imageAdviceSchema, imageQuestionSchema } from "./image-advice.ts";
import { backupKeySchema, flag, jobParams, NAME_SCHEMA, QUERY, WRITE_QUERY } from "../input.ts";
import { listOf, one, read, write } from "../route.ts";
import { specInputSchema, submissionParams, submissionSchema } from "./submission.ts";
import {
  clonePlanSchema,
  isolationSchema,
  permissionSchema,
} from "../../state/schemas/data/clone.ts";

const plainTime = z.iso.datetime();

const dataWarningSchema = z.object({
  code: z.enum([
    "replicas-apart",
    "anonymous-data",
    "no-recovery",
    "few-machines",
    "no-backup-target",
    "starts-empty",
    "mount-point",
    "no-snapshot",
  ]),
  service: z.string().nullable(),
  message: z.string(),
  hint: z.string(),
});
export interface DataWarning extends DataOf<typeof dataWarningSchema> {}

export const dataWarningsSchema = z
  .array(dataWarningSchema)
  .exactOptional()
  .describe("Where the job's data is less safe than it may seem; absent in lists");

export const mirrorNotesSchema = z
  .array(z.string())
  .describe("Which data will move into or out of the mirror, and what a new mirror will cost");

const mirroringSchema = z.object({
  wait: z
    .object({
      message: z.string(),
      percent: z.number().nullable().describe("How far the mirror has caught up"),
      hasFailed: z.boolean().describe("It cannot end until somebody acts"),
      failedAt: time
        .nullable()
        .describe("When a try last failed, if no other node is likely to help"),
    })
    .nullable()
    .describe(
      "Null if the data is where `mirror` wants it, with two disks if there are two machines",
    ),
  moves: z
    .array(z.object({ index: count, finishedAt: time.nullable() }))
    .describe("The recent operations that move data into or out of the mirror"),
  notes: mirrorNotesSchema,
});
export interface MirroringView extends DataOf<typeof mirroringSchema> {}

const canaryViewSchema = tallySchema.extend({
  state: z
    .enum(["starting", "serving", "undecided", "passed", "promoted"])
    .describe("undecided: its time is over, and it has no verdict"),
  message: z.string(),
});
export interface CanaryView extends DataOf<typeof canaryViewSchema> {}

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
    failedTask: z.string().optional().describe("The id of the task at which it has failed"),
    awaitsSnapshot: z.literal(true).optional().describe("Set while a snapshot holds it up"),
    comparesData: z
      .literal(true)
      .optional()
      .describe("Set while the data of a failed update is compared with its snapshot"),
    conversion: z
      .string()
      .optional()
      .describe("Why a failed update has not gone back: it may have converted data"),
    canary: canaryViewSchema.optional().describe("Its figures are recorded at intervals"),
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
    rule: z.enum(["moves", "waits-for-data", "not-replaced", "starts-empty", "fails-over"]),
    afterMs: z
      .int()
      .min(0)
      .describe("How long a task waits first, because of replace_after, its lease or recover"),
    because: z.string().optional().describe("Why the rule applies, if not for its usual reason"),
  })
  .describe("What happens to a task whose node is lost");
export interface LossRuleView extends DataOf<typeof lossRuleSchema> {}

export const serviceSchema = shape("Service", {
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
  routes: z.array(routeSchema).exactOptional().describe("Absent if it has no domain"),
  replicas: count,
  running: count.describe("How many tasks run, without those that wait for their next attempt"),
  healthy: count.describe("How many of these have passed their last health check, or have none"),
  complete: count.describe("How many tasks have done their work and need not run again"),
  ended: count
    .exactOptional()
    .describe("How many of these are no batch work, and no other service waits for them"),
  runsOnce: z.literal(true).exactOptional().describe("Set if it has ended, and never restarts"),
  lacksNodes: z.literal(true).exactOptional().describe("Set if it is global, and matches no node"),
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

export const jobSchema = shape("Job", {
  name: z.string(),
  origin: originSchema
    .nullable()
    .describe("Where the present version came from; null if the client did not say it"),
  version: count,
  status: z.enum(["pending", "running", "degraded", "complete", "failed", "stopped", "removing"]),
  services: z.array(serviceSchema),
  oneOff: z
    .object({ job: z.string(), service: z.string() })
    .exactOptional()
    .describe("Set if the job is a one-off command; names the service that it runs like"),
  isolation: clonePlanSchema
    .pick({ of: true, purpose: true })
    .extend({ denied: z.array(permissionSchema), isPreview: z.literal(true).exactOptional() })
    .exactOptional()
    .describe("Set if the job is a clone, or the trial of a restore"),
  deployment: deploymentSchema.exactOptional().describe("The last one, if it is recorded"),
  conditions: z
    .array(conditionSchema)
    .exactOptional()
    .describe("What is wrong with it, or under way"),
  dataWarnings: dataWarningsSchema,
  mirroring: mirroringSchema
    .exactOptional()
    .describe("Set if its data is mirrored, should be, or was until lately; absent in lists"),
  snapshot: z
    .object({
      id: count,
      failure: faultSchema.nullable().describe("Why there is none"),
      omitted: z.array(z.string()).describe("The data that it leaves out"),
    })
    .exactOptional()
    .describe("The snapshot that the last deployment has taken or tried; absent in lists"),
  createdAt: time,
  createdIndex: count
    .exactOptional()
    .describe("The log entry that created it, if that is recorded"),
  updatedAt: time,
});
export interface JobView extends DataOf<typeof jobSchema> {}

export const jobWithSpecSchema = shape("JobWithSpec", {
  ...jobSchema.shape,
  stopped: z.array(z.string()).describe("The services that the user has stopped"),
  spec: jobSpecSchema,
  configs: z
    .array(z.object({ name: z.string(), data: z.string() }))
    .describe("The contents of the job's own configs in base64url; large ones are left out"),
});
export interface JobSpecView extends DataOf<typeof jobWithSpecSchema> {}

export const jobPutSchema = shape("JobPut", {
  ...writeSchema.shape,
  name: z.string(),
  hasRoutes: z.literal(true).exactOptional().describe("Set if a service has a domain"),
  warnings: z
    .array(problemSchema)
    .describe("Parts of the file that have no effect, or a surprising one"),
});
export interface JobPutView extends DataOf<typeof jobPutSchema> {}

export const JOB_ROUTES = {
  listJobs: read({
    path: "/v1/jobs",
    summary: "Lists all jobs, including stopped ones",
    answer: listOf(jobSchema),
  }),
  getJob: read({
    path: "/v1/jobs/{name}",
    summary: "Returns one job with its services",
    params: jobParams,
    answer: one(jobSchema),
  }),
  ...TAKE_OVER_ROUTES,
  getJobSpec: read({
    path: "/v1/jobs/{name}/spec",
    summary: "Returns one job with everything that was asked for, but no content of a secret",
    params: jobParams,
    answer: one(jobWithSpecSchema),
  }),
  putJob: write({
    method: "PUT",
    path: "/v1/jobs/{name}",
    summary: "Submits a job as a Compose file or as a spec",
    params: submissionParams,
    headers: ["if-match", "orch-commit", "orch-sender", "orch-flags", "orch-release"],
    body: submissionSchema,
    answer: one(jobPutSchema),
    faults: [
      "too-large",
      "not-found",
      "version-mismatch",
      "conflict",
      "cannot-place",
      "key-missing",
      "unreachable",
    ],
  }),
  adviseOnImages: read({
    method: "POST",
    path: "/v1/jobs/{name}/images",
    summary: "Says which images a client should build or send before it submits a job",
    params: submissionParams,
    body: imageQuestionSchema,
    answer: listOf(imageAdviceSchema),
    faults: ["too-large", "image-missing", "cannot-place", "no-manager"],
  }),
  stopJob: write({
    method: "POST",
    path: "/v1/jobs/{name}/stop",
    summary: "Stops a job or one of its services; the job stays in the list",
    params: jobParams,
    body: z
      .strictObject({ service: NAME_SCHEMA.nullish().describe("Stop only this service") })
      .nullish(),
    faults: ["not-found"],
  }),
  startJob: write({
    method: "POST",
    path: "/v1/jobs/{name}/start",
    summary: "Lets a stopped job or one of its stopped services run again, as it was",
    params: jobParams,
    headers: ["orch-sender"],
    body: z
      .strictObject({ service: NAME_SCHEMA.nullish().describe("Start only this service") })
      .nullish(),
    faults: ["not-found", "conflict"],
  }),
  removeJob: write({
    method: "DELETE",
    path: "/v1/jobs/{name}",
    summary: "Removes a stopped job with its tasks; with force, also a job that runs",
    params: jobParams,
    query: WRITE_QUERY.extend({
      force: QUERY.force,
      ignoreCompose: flag
        .optional()
        .describe("Even if Compose would then find files from before the mirror"),
    }),
    faults: ["not-found", "conflict"],
  }),
  restoreJob: write({
    method: "POST",
    path: "/v1/jobs/{name}/restore",
    summary: "Creates a job from a backup, unless there is a job of this name",
    params: z.strictObject({ name: nameSchema }),
    headers: ["orch-commit", "orch-sender"],
    body: z.strictObject({
      spec: specInputSchema,
      stopped: z.array(NAME_SCHEMA).describe("The services that stay stopped"),
      version: restoredVersionSchema,
      origin: originSchema.nullish().describe("Where the job came from"),
      volumes: z.array(volumeRecordSchema).optional().describe("Where the job's data was"),
      contents: z
        .array(contentSchema)
        .nullish()
        .describe("The configs and secrets that came with the job, as they are in the backup"),
      isolation: isolationSchema.optional().describe("Set if the job comes back isolated"),
      otherName: NAME_SCHEMA.optional().describe("An earlier or later name of a renamed job"),
      confinement: confinementSchema.optional().describe("Set if it follows no link in its home"),
      key: backupKeySchema.nullish().describe("The key that opens the secrets in contents"),
    }),
    faults: ["conflict", "too-large", "not-found", "key-missing", "unreachable"],
  }),
};
