import { z } from "zod";
import { routeCountsSchema } from "../../../../contract/requests.ts";
import { since } from "../../../../state/schemas/levels.ts";

/** Asks a node what its proxy has counted. */
export const COUNTS = {
  schema: since(3, z.object({ kind: z.literal("route-counts") })),
  answer: z.array(routeCountsSchema),
  callers: "members",
} as const;
