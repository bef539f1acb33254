import { z } from "zod";
import type { DataOf } from "../state/schemas/data-of.ts";
import {
  previewsSchema,
  repositorySettingsSchema,
  runSchema,
} from "../state/schemas/git/repository.ts";
import { count, shape, time, writeSchema } from "./common.ts";
import { jobParams, READ_QUERY } from "./input.ts";
import { listOf, one, read, write } from "./route.ts";

/* Jobs that follow a branch, and the list of all deployments. See decision 0153. */

const text = z.string();

export const deploymentViewSchema = shape("DeploymentEntry", {
  job: text,
  version: count.nullable().describe("Null for a commit that has not submitted the job"),
  status: runSchema.shape.status,
  commit: text.nullable(),
  isDirty: z.boolean().describe("Whether the work tree had uncommitted changes"),
  branch: text.nullable(),
  subject: text.nullable().describe("The first line of the commit's message"),
  sender: text.nullable().describe("The commit's author, or who has sent the change"),
  by: text.nullable().describe("The user, as the cluster has checked"),
  time,
  cause: text.describe("How the version came about, or why the deployment waits or has failed"),
  run: count.nullable().describe("Set if the cluster has built the commit, and has its log"),
  grants: z.array(text).describe("What the commit needs and its repository lacks"),
});
export interface DeploymentEntry extends DataOf<typeof deploymentViewSchema> {}

export const repositoryViewSchema = shape("Repository", {
  job: text,
  ...repositorySettingsSchema.shape,
  branch: text.nullable().describe("Null until the default branch is known"),
  isListed: z.boolean().describe("Whether it was read with these settings"),
  problem: text.nullable().describe("Why pushes are not deployed now"),
  branches: z.array(
    z.object({
      job: text,
      branch: text,
      domain: text.nullable().describe("That of a preview"),
      last: deploymentViewSchema,
      isHeld: z.boolean().describe("Whether a user has rolled the job back since that commit"),
    }),
  ),
  waiting: z.array(text).describe("The branches that would have a preview without its limit"),
});
export interface RepositoryView extends DataOf<typeof repositoryViewSchema> {}

const { url, branch, files, builder, grants } = repositorySettingsSchema.shape;
const inputSchema = z.strictObject({
  url,
  branch: branch.default(null),
  files: files.default([]),
  builder: builder.default(null),
  grants: grants.default([]),
  previews: previewsSchema.nullable().default(null),
  token: text.max(4_096).optional().describe("For HTTPS. Without it, the stored one stays"),
});
export interface RepositoryInput extends DataOf<typeof inputSchema> {}

const addedSchema = shape("RepositoryPut", {
  ...writeSchema.shape,
  deployKey: text.nullable().describe("The public key that the host must accept, for SSH"),
  hookSecret: text,
});

export const runLogSchema = shape("RunLog", {
  ...deploymentViewSchema.shape,
  log: text,
  task: text.nullable().describe("The task that has failed the deployment"),
});

export const GIT_ROUTES = {
  listRepositories: read({
    path: "/v1/repositories",
    summary: "Lists the jobs that follow a branch, with their previews",
    answer: listOf(repositoryViewSchema),
  }),
  putRepository: write({
    method: "PUT",
    path: "/v1/jobs/{name}/git",
    summary: "Makes a job follow a branch, and deploys its newest commit",
    params: jobParams,
    body: inputSchema,
    answer: one(addedSchema),
    faults: ["conflict", "too-large", "too-old", "key-missing", "unreachable"],
  }),
  deleteRepository: write({
    method: "DELETE",
    path: "/v1/jobs/{name}/git",
    summary: "Ends that, and removes the previews with their data. The job stays",
    params: jobParams,
    faults: ["not-found"],
  }),
  deployBranch: write({
    method: "POST",
    path: "/v1/jobs/{name}/git/deploy",
    summary: "Deploys the newest commit of a job or preview again",
    params: jobParams,
    faults: ["not-found"],
  }),
  getRunLog: read({
    path: "/v1/jobs/{name}/git/log",
    summary: "Returns the log of a commit's build",
    params: jobParams,
    query: READ_QUERY.extend({
      commit: text.max(64).optional().describe("The start of its hash. By default the newest"),
      run: z.coerce.number().int().min(0).optional().describe("The `run` of a deployment"),
    }),
    answer: one(runLogSchema),
  }),
  listDeployments: read({
    path: "/v1/deployments",
    summary: "Lists the last deployment of each job, or all that one job remembers",
    query: READ_QUERY.extend({ job: jobParams.shape.name.optional() }),
    answer: listOf(deploymentViewSchema),
  }),
};
