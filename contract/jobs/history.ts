import { z } from "zod";
import { noticeSchema } from "../cluster.ts";
import { takeOverViewSchema } from "./take-over.ts";
import { replicaCountsSchema } from "../../state/schemas/command.ts";
import type { DataOf } from "../../state/schemas/data-of.ts";
import { commitSchema, releaseSchema } from "../../state/schemas/jobs/stamp.ts";
import { faultSchema, problemSchema, shape } from "../common.ts";
import { flag, jobParams, NAME_SCHEMA, READ_QUERY } from "../input.ts";
import { listOf, one, read, write } from "../route.ts";
import { submissionParams, submissionSchema } from "./submission.ts";
import { dataWarningsSchema, mirrorNotesSchema } from "./jobs.ts";

const text = z.string();

export const versionSchema = shape("Version", {
  version: z.int(),
  status: z.enum(["current", "earlier", "failed"]),
  cause: text.describe("How the version came about"),
  isRollbackTarget: z.boolean().describe("Whether a rollback without a version returns to it"),
  changed: z
    .array(text)
    .describe(
      "The first 20 services that differ from the version before; all for the oldest version",
    ),
  images: z.array(text).describe("The first 20 images"),
  pins: z
    .array(z.object({ image: text, hash: text }))
    .optional()
    .describe("What the names of the first 20 images stood for, where that is known"),
  commit: commitSchema.optional().describe("The git commit of its code, as the client claimed"),
  release: releaseSchema.partial().optional().describe("The branch and subject of that commit"),
  variables: z.int().optional().describe("The revision of the variables that the cluster keeps"),
  by: text.optional().describe("The user who made it: `token NAME` or `admin on NODE`"),
  sender: text.optional().describe("Who sent it, as the client claimed"),
  flags: z.array(text).optional().describe("How `orch run` chose the job, as the client claimed"),
  createdAt: z.iso.datetime(),
});
export interface VersionView extends DataOf<typeof versionSchema> {}

export const jobDiffSchema = shape("JobDiff", {
  name: text,
  from: z.int().nullable().describe("Null if there is no earlier version"),
  to: z.int(),
  services: z.array(
    z.object({
      service: text,
      change: z.enum(["added", "changed", "removed"]),
      keys: z
        .array(z.object({ key: text, from: text.nullable(), to: text.nullable() }))
        .describe("The keys as in a Compose file; null means absent, or the default"),
    }),
  ),
});
export interface JobDiffView extends DataOf<typeof jobDiffSchema> {}
export type ServiceDiffView = JobDiffView["services"][number];

const action = z.enum(["place", "restart", "stop", "wait"]);

export const previewSchema = z.object({
  changed: z.boolean().describe("Whether the job would get a new version"),
  steps: z
    .array(
      z.object({
        action: action.describe("wait: the new task would find no node"),
        slot: text,
        from: text.nullable().describe("The node that has the slot's task now"),
        to: text.nullable().describe("The node of the new task; null if it is chosen later"),
        message: text,
      }),
    )
    .describe("The first 1,000 steps"),
  counts: z.record(action, z.int()).describe("Includes the steps that were left out"),
  dataWarnings: dataWarningsSchema,
  mirrorNotes: mirrorNotesSchema.exactOptional(),
  takeOver: takeOverViewSchema.exactOptional(),
  notices: z.array(noticeSchema).exactOptional().describe("What an upgrade changes for the job"),
});

const verbPlanSchema = shape("TaskPlan", previewSchema.pick({ steps: true, counts: true }).shape);
export interface TaskPlanView extends DataOf<typeof verbPlanSchema> {}

export const planSchema = shape("Plan", {
  ...jobDiffSchema.shape,
  ...previewSchema.shape,
  warnings: z.array(problemSchema),
  snapshot: z
    .object({
      volumes: z.array(text),
      omitted: z.array(text).describe("The data that it leaves out"),
      isMeasured: z.boolean().describe("False if a node could not tell in time whether it fits"),
      isRequired: z.boolean().describe("Whether the deployment fails without it"),
      failure: faultSchema.nullable().describe("Why it would fail, as far as the nodes can tell"),
    })
    .exactOptional()
    .describe("The snapshot that the deployment would take"),
});
export interface PlanView extends DataOf<typeof planSchema> {}
export type PlanStepView = PlanView["steps"][number];

const versionText = z
  .string()
  .regex(/^\d{1,15}$/, "expected a version")
  .transform(Number)
  .optional();

const DIFF_QUERY = READ_QUERY.extend({
  values: flag.optional().describe("Show the values of variables, commands, labels and checks"),
});

const scalingSchema = z.strictObject({
  replicas: replicaCountsSchema.describe("The number for each service"),
});

/** The routes that show the versions of a job, and those that make a new one without a file. */
export const HISTORY_ROUTES = {
  planJob: read({
    method: "POST",
    path: "/v1/jobs/{name}/plan",
    summary: "Shows what a submission would change, place, restart and stop; changes nothing",
    params: submissionParams,
    query: DIFF_QUERY,
    body: submissionSchema,
    answer: one(planSchema),
    faults: ["too-large", "not-found", "conflict", "key-missing", "unreachable", "no-manager"],
  }),
  planScaling: read({
    method: "POST",
    path: "/v1/jobs/{name}/scale/plan",
    summary: "Shows what a scaling would place and stop, or refuses it; changes nothing",
    params: jobParams,
    body: scalingSchema,
    answer: one(verbPlanSchema),
    faults: ["not-found", "conflict", "too-old", "no-manager"],
  }),
  planRollback: read({
    path: "/v1/jobs/{name}/rollback/plan",
    summary: "Shows what a rollback would place, restart and stop, or refuses it",
    params: jobParams,
    query: READ_QUERY.extend({ to: versionText.describe("Default: as for a rollback") }),
    answer: one(verbPlanSchema),
    faults: ["not-found", "conflict", "too-old", "no-manager"],
  }),
  getJobHistory: read({
    path: "/v1/jobs/{name}/history",
    summary: "Lists the versions of a job, the newest first",
    params: jobParams,
    answer: listOf(versionSchema),
  }),
  getJobDiff: read({
    path: "/v1/jobs/{name}/diff",
    summary: "Compares two versions of a job",
    params: jobParams,
    query: DIFF_QUERY.extend({
      from: versionText.describe("The first version (default: the one before the second)"),
      to: versionText.describe("The second version (default: the present one)"),
    }),
    answer: one(jobDiffSchema),
  }),
  scaleJob: write({
    method: "POST",
    path: "/v1/jobs/{name}/scale",
    summary: "Sets the number of replicas of services; the other replicas keep running",
    params: jobParams,
    headers: ["if-match", "orch-sender"],
    body: scalingSchema,
    faults: ["not-found", "conflict", "version-mismatch"],
  }),
  restartJob: write({
    method: "POST",
    path: "/v1/jobs/{name}/restart",
    summary: "Restarts the tasks of a job or of one of its services in a rollout",
    params: jobParams,
    headers: ["if-match", "orch-sender"],
    body: z
      .strictObject({
        service: NAME_SCHEMA.nullish().describe("Restart only this service"),
        recreate: z
          .boolean()
          .nullish()
          .describe("Start new containers, without the files that the old ones have written"),
      })
      .nullish(),
    faults: ["not-found", "conflict", "version-mismatch"],
  }),
  promoteJob: write({
    method: "POST",
    path: "/v1/jobs/{name}/promote",
    summary: "Ends the wait of a job's canaries, so that their updates go on without a verdict",
    params: jobParams,
    body: z
      .strictObject({ service: NAME_SCHEMA.nullish().describe("Promote only this service") })
      .nullish(),
    faults: ["not-found", "conflict"],
  }),
  rollBackJob: write({
    method: "POST",
    path: "/v1/jobs/{name}/rollback",
    summary: "Gives a job a new version with the services, configs and secrets of an earlier one",
    params: jobParams,
    headers: ["if-match", "orch-sender"],
    body: z
      .strictObject({
        to: z
          .int()
          .min(0)
          .nullish()
          .describe("The version (default: the newest that differs and has not failed)"),
      })
      .nullish(),
    faults: ["not-found", "conflict", "version-mismatch"],
  }),
};
