import { nodeSchema } from "../../../contract/nodes.ts";
import { UPGRADE_ROUTES, type UpgradeOrder } from "../../../contract/upgrade.ts";
import { type Cluster, handlersOf, type HttpResult, json } from "../call.ts";

export const UPGRADE_HANDLERS = handlersOf(UPGRADE_ROUTES, {
  getNodeUpgrade: ({ cluster, params }) => ask(cluster, params.id, null),
  upgradeNode: ({ cluster, params, body }) => ask(cluster, params.id, body),
});

async function ask(
  cluster: Cluster,
  idOrName: string,
  order: UpgradeOrder | null,
): Promise<HttpResult> {
  const { body, headers } = await cluster.read({ kind: "node", node: idOrName });
  const node = nodeSchema.parse(body);
  return json(await cluster.inspector.askUpgrade(node, order, cluster.left()), headers);
}
