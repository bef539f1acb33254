import { z } from "zod";
import type { DataOf } from "../state/schemas/data-of.ts";
import { faultSchema, named, shape, time } from "./common.ts";
import { NAME_SCHEMA, nodeParams, QUERY, READ_QUERY } from "./input.ts";
import { listOf, read } from "./route.ts";
import { logLineSchema } from "./tasks.ts";

export const nodeOutputSchema = shape("NodeOutput", {
  node: z.string(),
  nodeName: z.string(),
  status: z
    .enum(["answered", "silent", "down", "down-before"])
    .describe("down-before: the node was declared down before the time `since`"),
  slots: z.array(z.string()).describe("The slots that may have lines in the range on this node"),
  beginsAt: time.nullable().describe("The oldest line that the node has, in the range or not"),
  lostUntil: time
    .nullable()
    .describe("Up to this time, lines of the range may have been rotated away or deleted"),
  diskFullAt: time.nullable().describe("When a disk last became full, if that touches the range"),
});
export interface NodeOutputView extends DataOf<typeof nodeOutputSchema> {}

const ofTask = { task: z.string(), slot: z.string() };

export const outputEntrySchema = named(
  "OutputEntry",
  z.union([
    logLineSchema.extend(ofTask),
    z.object({ ...ofTask, missing: z.string().describe("Why this task's output cannot be read") }),
    z.object({ fault: faultSchema }),
  ]),
);
export type OutputEntry = DataOf<typeof outputEntrySchema>;

const RANGE_QUERY = READ_QUERY.extend({
  job: QUERY.job,
  service: QUERY.service,
  slot: NAME_SCHEMA.optional().describe("Only tasks of this slot, <job>.<service>.<n>"),
  task: NAME_SCHEMA.optional().describe("Only this task; then `job` may be left out"),
  since: QUERY.since,
  until: QUERY.since.describe("Only lines before this time, which is written like `since`"),
});

export const OUTPUT_ROUTES = {
  listOutput: read({
    path: "/v1/output",
    summary: "Says for each node what it has of the output of a job, also of ended tasks",
    query: RANGE_QUERY.extend({ node: QUERY.node.describe("Only this node, by id or name") }),
    answer: listOf(nodeOutputSchema),
    faults: ["not-found", "no-manager"],
  }),
  searchOutput: read({
    path: "/v1/output/{id}",
    summary: "Returns the output of a job that one node has, by time, one JSON object per line",
    params: nodeParams,
    query: RANGE_QUERY.extend({
      grep: z.string().min(1).max(1_000).optional().describe("Only lines that contain this text"),
      tail: QUERY.tail.describe("Only the last matching lines of each task"),
      follow: QUERY.follow.describe("Keep the connection open and send new lines; needs `task`"),
    }),
    answer: { kind: "lines", schema: outputEntrySchema },
    faults: ["not-found", "no-manager", "unreachable", "overloaded"],
  }),
};
