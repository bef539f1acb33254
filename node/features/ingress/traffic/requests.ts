import { z } from "zod";
import { loggedRequestSchema, routeCountsSchema } from "../../../../contract/requests.ts";

/** Asks a node what its proxy has counted. */
export const COUNTS = {
  schema: z.object({ kind: z.literal("route-counts") }),
  answer: z.array(routeCountsSchema),
} as const;

const moment = z.object({ kind: z.enum(["ago", "at"]), ms: z.number() }).nullable();

/** The job patterns of a token, and all routes that could get a request for one of its domains. */
const scopeSchema = z.object({
  jobs: z.array(z.string()),
  routes: z.array(z.object({ domain: z.string(), path: z.string(), job: z.string() })),
  /** The domain of the page, which no wildcard gets. */
  page: z.string().optional(),
});
export type RequestScope = z.infer<typeof scopeSchema>;

const filterSchema = z.object({
  domain: z.string().nullable(),
  /** Such as `404` or `5xx`. Empty means all. */
  statuses: z.array(z.string()),
  since: moment,
  until: moment,
  grep: z.string().nullable(),
  tail: z.number().nullable(),
  scope: scopeSchema.optional(),
});
export type RequestFilter = z.infer<typeof filterSchema>;

const pieceSchema = z.discriminatedUnion("kind", [
  z.object({ kind: z.literal("range"), beginsAtMs: z.number().nullable(), nextMs: z.number() }),
  z.object({
    kind: z.literal("requests"),
    requests: z.array(loggedRequestSchema.omit({ node: true })),
  }),
  z.object({ kind: z.literal("dropped"), count: z.number() }),
]);
export type LogPiece = z.infer<typeof pieceSchema>;

/** Reads the access log of a node. */
export const ACCESS_LOG = {
  schema: z.object({ kind: z.literal("access-log"), filter: filterSchema }),
  answer: pieceSchema,
  relayed: (): string => "The access log",
} as const;
