import { MAINTENANCE_ROUTES } from "../../../contract/maintenance.ts";
import type { CommandOf } from "../../../state/command.ts";
import { taskId } from "../../../state/ids.ts";
import { type Cluster, handlersOf, reads, writes } from "../call.ts";
import { idOf } from "./nodes.ts";

export const MAINTENANCE_HANDLERS = handlersOf(MAINTENANCE_ROUTES, {
  drainNode: writes(async ({ cluster, params, body }) => ({
    ...(await availability(cluster, params.id, body?.force === true ? "forced" : "draining")),
    ...(body?.withData === true && { withData: true }),
  })),
  getDrain: reads(({ params: { id } }) => ({ kind: "drain", node: id })),
  cordonNode: writes(({ cluster, params }) => availability(cluster, params.id, "cordoned")),
  uncordonNode: writes(({ cluster, params }) => availability(cluster, params.id, "active")),
  planRebalance: reads(({ query: { job = null } }) => ({ kind: "rebalance", job })),
  rebalance: writes(({ body }) => ({ kind: "rebalance", tasks: body.tasks.map(taskId) })),
});

async function availability(
  cluster: Cluster,
  idOrName: string,
  wanted: CommandOf<"node-availability">["availability"],
): Promise<CommandOf<"node-availability">> {
  return { kind: "node-availability", node: await idOf(cluster, idOrName), availability: wanted };
}
