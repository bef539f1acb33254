import { z } from "zod";
import type { DataOf } from "../state/schemas/data.ts";
import { count } from "./common.ts";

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
  /** How many spans of five seconds had an error. */
  slots: z.number(),
  /** The time since the last error. */
  quietMs: z.number(),
});
export interface RecentErrors extends DataOf<typeof recentErrorsSchema> {}
