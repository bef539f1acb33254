import { USAGE_ROUTES } from "../../../contract/usage.ts";
import { handlersOf, json } from "../call.ts";

export const USAGE_HANDLERS = handlersOf(USAGE_ROUTES, {
  getUsageHistory: async ({ cluster, query }) =>
    json(await cluster.inspector.usageHistory(query, cluster.left())),
});
