import { z } from "zod";
import type { DataOf } from "../../state/schemas/data-of.ts";
import { takeOverSchema } from "../../state/schemas/data/take-over.ts";
import { shape } from "../common.ts";
import { jobParams, READ_QUERY } from "../input.ts";
import { one, read } from "../route.ts";

/* How a project of Docker Compose becomes a job. A submission with `takeOver` begins that. */

const text = z.string();
const { phase, failure, folders } = takeOverSchema.shape;

export const takeOverViewSchema = shape("TakeOver", {
  job: text,
  nodeName: text,
  phase: phase.describe("It ends with done, or with failed after Compose has been started again"),
  message: text,
  failure,
  containers: z.array(text).describe("The names of Compose's containers"),
  folders: folders.describe("Where Compose had the job's relative paths"),
  anonymous: z.array(z.object({ service: text, target: text })).describe("Anonymous volumes"),
  steps: z.array(text).describe("The steps of the job, such as migrations. They run again"),
  hasSnapshot: z.boolean().describe("False if the job has no data for a snapshot"),
  removal: z
    .enum(["due", "done", "none"])
    .optional()
    .describe("Whether Compose's containers were removed after the success"),
  removalFailure: text.optional(),
});
export interface TakeOverView extends DataOf<typeof takeOverViewSchema> {}

export const composeFilesSchema = shape("ComposeFiles", {
  nodeName: text,
  composeFiles: z.array(text).describe("The files that Compose has merged, in their order"),
  envFiles: z.array(text).describe("The files of Compose's --env-file"),
  files: z
    .array(z.object({ path: text, data: text }))
    .describe("These and the files that they need: a path in the project's folder, and base64"),
});
export interface ComposeFilesView extends DataOf<typeof composeFilesSchema> {}

export const TAKE_OVER_ROUTES = {
  getComposeFiles: read({
    path: "/v1/compose-projects/{name}/files",
    summary: "Returns the files from which Docker Compose has started a project on a node",
    params: jobParams,
    query: READ_QUERY.extend({
      node: text.max(255).optional().describe("The node with the project"),
    }),
    answer: one(composeFilesSchema),
    faults: ["not-found", "conflict", "no-manager"],
  }),
  getTakeOver: read({
    path: "/v1/jobs/{name}/take-over",
    summary: "Returns the last take-over of a Compose project, also if its job is gone",
    params: jobParams,
    query: READ_QUERY,
    answer: one(shape("LastTakeOver", { takeOver: takeOverViewSchema.nullable() })),
    faults: ["not-found", "no-manager"],
  }),
};
