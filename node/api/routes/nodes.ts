import { NODE_ROUTES, nodeSchema } from "../../../contract/nodes.ts";
import { OrchError } from "../../../lib/errors.ts";
import { type NodeId, nodeId } from "../../../state/ids.ts";
import { type Cluster, handlersOf, reads, writes } from "../call.ts";

export const NODE_HANDLERS = handlersOf(NODE_ROUTES, {
  listNodes: reads(() => ({ kind: "nodes" })),
  getJoinToken: reads(() => ({ kind: "token" })),
  getWorkerToken: reads(() => ({ kind: "worker-token" })),
  getConnectionKey: reads(() => ({ kind: "connection-key" })),
  rotateConnectionKey: writes(() => ({ kind: "member-secret-renew" })),
  getNode: reads(({ params: { id } }) => ({ kind: "node", node: id })),
  labelNode: writes(async ({ cluster, params, body: { labels = {}, datacenter = null } }) => ({
    kind: "node-labels",
    node: await idOf(cluster, params.id),
    labels,
    datacenter,
  })),
  renameNode: writes(async ({ cluster, params, body: { name } }) => ({
    kind: "node-rename",
    node: await idOf(cluster, params.id),
    name,
  })),
  setNodeRole: writes(async ({ cluster, params, body: { role } }) => ({
    kind: "node-role",
    node: await idOf(cluster, params.id),
    role,
  })),
  putJoinToken: writes(({ body }) => ({ kind: "join-secret-put", joinSecret: body.secret })),
  leaveCluster: writes(async ({ cluster, params }) => ({
    kind: "node-leave",
    node: await idOf(cluster, params.id),
    force: false,
  })),
  removeNode: writes(async ({ cluster, params, query }) => ({
    kind: "node-remove",
    node: await idOf(cluster, params.id),
    force: query.force ?? false,
  })),
});

/**
 * Returns the id of the node that a client names by id or name. Returns an unknown name unchanged:
 * if the client repeats a request, the first attempt may already have removed the node.
 */
export async function idOf(cluster: Cluster, idOrName: string): Promise<NodeId> {
  try {
    const { body } = await cluster.read({ kind: "node", node: idOrName });
    return nodeId(nodeSchema.parse(body).id);
  } catch (error) {
    if (error instanceof OrchError && error.fault.code === "not-found") return nodeId(idOrName);
    throw error;
  }
}
