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
});
export interface TakeOverView extends DataOf<typeof takeOverViewSchema> {}

export const TAKE_OVER_ROUTES = {
  getTakeOver: read({
    path: "/v1/jobs/{name}/take-over",
    summary: "Returns the last take-over of a Compose project, also if its job is gone",
    params: jobParams,
    query: READ_QUERY,
    answer: one(shape("LastTakeOver", { takeOver: takeOverViewSchema.nullable() })),
    faults: ["not-found", "no-manager"],
  }),
};
