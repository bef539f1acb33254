import { MAINTENANCE_ROUTES } from "../../../contract/maintenance.ts";
import type { CommandOf } from "../../../state/command.ts";
import { taskId } from "../../../state/ids.ts";
import type { UserCommand } from "../../core/request.ts";
import { type Cluster, handlersOf, reads, writes } from "../call.ts";
import { idOf } from "./nodes.ts";

export const MAINTENANCE_HANDLERS = handlersOf(MAINTENANCE_ROUTES, {
  drainNode: writes(({ cluster, params, body }) =>
    availability(cluster, params.id, body?.force === true ? "forced" : "draining"),
  ),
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
): Promise<UserCommand> {
  return { kind: "node-availability", node: await idOf(cluster, idOrName), availability: wanted };
}
