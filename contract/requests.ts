import { z } from "zod";
import type { DataOf } from "../state/schemas/data-of.ts";
import { STATUS_LIST } from "../state/names.ts";
import { since } from "../state/schemas/levels.ts";
import { count, faultSchema, named, shape, time } from "./common.ts";
import { QUERY, READ_QUERY } from "./input.ts";
import { route } from "./route.ts";

/* What the proxies know about the requests that they carry. See decision 0109. */

/** The upper bounds of the buckets. One more bucket has all slower requests. */
export const LATENCY_BOUNDS_MS: readonly number[] = [
  5, 10, 25, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000,
];

/** What one proxy has counted for a route. The counts only fall if its machine restarts. */
export const routeCountsSchema = z.object({
  /** As users write it: `shop.example.com` or `shop.example.com/api`. */
  route: z.string(),
  /** The sum of the buckets. */
  requests: count,
  /** Answers with a 5xx, except 501 and 505, which any client can cause. */
  errors: count,
  /** By the time until the headers of the answer. Each request is in one bucket. */
  buckets: z.array(count),
});
export interface RouteCounts extends DataOf<typeof routeCountsSchema> {}

/** The last requests for a route on one proxy. See conditions/server-errors.ts. */
export const recentErrorsSchema = z.object({
  route: z.string(),
  requests: z.number(),
  errors: z.number(),
  /** The errors that are requests without an answer. */
  unanswered: since(5, z.number()).optional(),
  /** How many spans of five seconds had a large share of errors. */
  slots: z.number(),
  /** The time since the last error. */
  quietMs: z.number(),
  /** How many requests have come since then. */
  clean: z.number(),
  /** Whether the newest span with requests had a large share of errors. */
  isBadNow: z.boolean(),
});
export interface RecentErrors extends DataOf<typeof recentErrorsSchema> {}

const sent = z.string().describe("Bytes that are not visible ASCII are written as %XX");

export const loggedRequestSchema = shape("LoggedRequest", {
  time: time.describe("When the request ended"),
  node: z.string().describe("The name of the proxy's node"),
  client: z.string(),
  method: sent,
  scheme: z.enum(["http", "https"]),
  domain: sent,
  path: sent.describe("Without the query, and cut after 1,000 bytes"),
  status: count.describe("499 if the client left before the answer"),
  durationMs: count,
  slot: z.string().nullable(),
  task: z.string().nullable().describe("Null if the proxy gave the answer itself"),
  id: z.string().nullable().describe("The header X-Request-Id that the task got"),
  failure: z
    .enum(["task-refused", "task-closed", "task-invalid", "task-silent", "client-left"])
    .nullable()
    .describe("After `task-refused`, another task may have answered"),
});
export interface LoggedRequest extends DataOf<typeof loggedRequestSchema> {}

const proxyLogSchema = z.object({
  node: z.string(),
  beginsAt: time.nullable().describe("The time of its oldest line"),
  nextMs: count.nullable().describe("For the parameter `after`"),
  dropped: count.describe("How many requests of this time it has left out, for any domain"),
  missing: z.string().nullable().describe("Why its requests are missing, or some of them"),
});
export interface ProxyLog extends DataOf<typeof proxyLogSchema> {}

/** The last line has `proxies`, or a fault that says why the answer ends early. */
const requestEntrySchema = named(
  "RequestEntry",
  z.union([
    loggedRequestSchema,
    z.object({ proxies: z.array(proxyLogSchema) }),
    z.object({ fault: faultSchema }),
  ]),
);
export type RequestEntry = DataOf<typeof requestEntrySchema>;

export const REQUEST_ROUTES = {
  listRequests: route({
    path: "/v1/requests",
    summary: "Returns the access log of all proxies by time, one JSON object per line",
    query: READ_QUERY.extend({
      domain: z.string().max(255).optional().describe("Only requests for this domain"),
      status: z
        .string()
        .regex(STATUS_LIST, "must be statuses such as 404 or 5xx, with commas between them")
        .optional()
        .describe("Only these statuses, such as 404,5xx"),
      since: QUERY.since,
      until: QUERY.since.describe("Only requests before this time, which is written like since"),
      grep: z.string().min(1).max(1_000).optional().describe("Only requests with this text"),
      tail: QUERY.tail.describe("Only the last requests"),
      after: z
        .string()
        .regex(/^(?:[\w.-]+:\d{1,15}(?:,|$))*$/, "must be a list of NODE:NUMBER")
        .optional()
        .describe("Goes on after an earlier answer: `node:nextMs` for each proxy, with commas"),
    }),
    headers: ["orch-timeout"],
    answer: { kind: "lines", schema: requestEntrySchema },
    faults: ["no-manager", "unreachable", "overloaded"],
  }),
};
