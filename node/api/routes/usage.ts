import { USAGE_ROUTES } from "../../../contract/usage.ts";
import { OrchError } from "../../../lib/errors.ts";
import { limitFault } from "../../../state/tokens.ts";
import { handlersOf, json } from "../call.ts";
import { isLimited } from "../own-jobs.ts";

export const USAGE_HANDLERS = handlersOf(USAGE_ROUTES, {
  getUsageHistory: async ({ cluster, query }) => {
    const { of = "cluster", name = "" } = query;
    if (isLimited(cluster.token) && of !== "cluster" && of !== "node") {
      if (of !== "job") throw new OrchError(limitFault(cluster.token));
      // The manager refuses a foreign job.
      await cluster.read({ kind: "job", job: name });
    }
    return json(await cluster.inspector.usageHistory(query, cluster.left()));
  },
});
