import { z } from "zod";
import type { DataOf } from "../state/schemas/data-of.ts";
import { count, shape, time } from "./common.ts";
import { WRITE_QUERY } from "./input.ts";
import { one, read } from "./route.ts";

export const DAY_MINUTES = 1_440;
export const MAX_STEP_MINUTES = 30;

const figure = z.enum([
  "cpuMilli",
  "memoryMib",
  "diskMib",
  "nodes",
  "tasks",
  "requestsPerS",
  "errorsPerS",
  "p50Ms",
  "p95Ms",
]);
export type Figure = DataOf<typeof figure>;

const seriesSchema = z.object({
  name: z.string().describe("Of the node, service or route; empty for a sum"),
  figures: z
    .partialRecord(figure, z.array(z.number().nullable()))
    .describe("One value for each step: the mean of its measured minutes, or null if it has none"),
});
export interface SeriesView extends DataOf<typeof seriesSchema> {}

const lackSchema = z.object({
  node: z.string().describe("Its name"),
  reason: z.enum(["unreachable", "limit"]).describe("It did not answer, or it has too many series"),
});
export interface Lack extends DataOf<typeof lackSchema> {}

const usageHistorySchema = shape("UsageHistory", {
  from: time.describe("When the first step begins"),
  stepMs: count,
  steps: count,
  series: z.array(seriesSchema),
  lacks: z.array(lackSchema).describe("The nodes whose part of the history may be missing"),
});
export interface UsageHistoryView extends DataOf<typeof usageHistorySchema> {}

function minutes(most: number): z.ZodType<number, string> {
  const expected = `expected a number of minutes from 1 to ${most}`;
  return z
    .string()
    .regex(/^[1-9]\d{0,5}$/, expected)
    .transform(Number)
    .refine((value) => value <= most, expected);
}

const usageQuery = WRITE_QUERY.extend({
  of: z
    .enum(["cluster", "node", "job", "route", "routes"])
    .optional()
    .describe(
      "`cluster` (the default): the sum of all machines. `node`: one machine. `job`: each of its services. `route`: one route, or without a name the sum of all. `routes`: each route that had requests",
    ),
  name: z.string().min(1).max(1_000).optional().describe("Of the node, the job or the route"),
  minutes: minutes(DAY_MINUTES).optional().describe("How far to look back (default 60)"),
  step: minutes(MAX_STEP_MINUTES).optional().describe("The minutes in one step (default 1)"),
});
export interface UsageQuery extends DataOf<typeof usageQuery> {}

export const USAGE_ROUTES = {
  getUsageHistory: read({
    path: "/v1/usage",
    summary: "Returns up to a day of the usage of machines, services or routes; needs no manager",
    query: usageQuery,
    answer: one(usageHistorySchema),
    faults: ["not-found"],
  }),
};
