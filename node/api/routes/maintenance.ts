import { ingressFindings } from "../../../conditions/what-if.ts";
import {
  MAINTENANCE_ROUTES,
  rebootPlanSchema,
  rebootSchema,
} from "../../../contract/maintenance.ts";
import type { CommandOf } from "../../../state/command.ts";
import { taskId } from "../../../state/ids.ts";
import { type Cluster, handlersOf, json, reads, writes } from "../call.ts";
import { idOf } from "./nodes.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { isOpen } from "../../../state/nodes/reboots.ts";

export const MAINTENANCE_HANDLERS = handlersOf(MAINTENANCE_ROUTES, {
  drainNode: writes(async ({ cluster, params, body }) => ({
    ...(await availability(cluster, params.id, body?.force === true ? "forced" : "draining")),
    ...(body?.withData === true && { withData: true }),
  })),
  getDrain: reads(({ params: { id } }) => ({ kind: "drain", node: id })),
  cordonNode: writes(({ cluster, params }) => availability(cluster, params.id, "cordoned")),
  uncordonNode: writes(({ cluster, params }) => availability(cluster, params.id, "active")),
  planReboots: async ({ cluster, query }, { backend }) => {
    const ids = query.nodes?.split(",").map((name) => idOf(cluster, name));
    const chosen = ids && { nodes: await Promise.all(ids) };
    const { body, headers } = await cluster.read({ kind: "reboot-plan", ...chosen });
    const ingress = await backend.ingress.status(cluster.left());
    const plan = rebootPlanSchema.array().parse(body);
    for (const { node, name, pauses } of plan)
      for (const { summary } of ingressFindings(ingress, { node, name, findings: [] }))
        pauses.push({ service: "The ingress", reason: summary.toLowerCase() });
    return json(plan, headers);
  },
  rebootNodes: writes(async ({ cluster, body: { nodes: names, force = false, limitMs } }) => {
    const nodes = await Promise.all(names.map((name) => idOf(cluster, name)));
    await refuseUnsafeReboots(cluster, nodes, force);
    return { kind: "nodes-reboot", nodes, limitMs, isForced: force };
  }),
  listReboots: reads(() => ({ kind: "reboots" })),
  cancelReboots: writes(() => ({ kind: "reboot-cancel" })),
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

/** Refuses before any machine has rebooted. The manager checks again before each one. */
async function refuseUnsafeReboots(
  cluster: Cluster,
  nodes: readonly string[],
  isForced: boolean,
): Promise<void> {
  const reboots = rebootSchema.array().parse((await cluster.read({ kind: "reboots" })).body);
  // The log then decides whether this is the same request.
  if (reboots.some(({ phase }) => isOpen(phase))) return;
  const plan = rebootPlanSchema.array().parse((await cluster.read({ kind: "reboot-plan" })).body);
  for (const { node, name, obstacle } of plan) {
    if (obstacle === null || !nodes.includes(node) || (obstacle.yieldsToForce && isForced))
      continue;
    const hint = obstacle.yieldsToForce
      ? "To reboot anyway, add --force."
      : "See `orch status`. On a machine, `orch node start --service` installs the unit.";
    const message = `Node ${name} cannot reboot now, because ${obstacle.reason}`;
    throw new OrchError(fault("conflict", message, hint, { node }));
  }
}
