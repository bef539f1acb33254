import { REQUEST_ROUTES } from "../../../contract/requests.ts";
import { nodeSchema } from "../../../contract/nodes.ts";
import type { LoggingNode } from "../../features/ingress/traffic/cluster-log.ts";
import { scopeOf } from "../../features/ingress/traffic/own-requests.ts";
import { isLimited } from "../own-jobs.ts";
import { type Cluster, handlersOf } from "../call.ts";
import { joinedTexts } from "../../network/peers/joined-texts.ts";
import { jsonStream } from "./streams.ts";

export const REQUEST_HANDLERS = handlersOf(REQUEST_ROUTES, {
  listRequests: async ({ cluster, query }, { backend: { ingress } }) => {
    const { proxies } =
      query.consistency === "stale"
        ? await everyNode(cluster)
        : await ingress.status(cluster.left());
    const { domain = null, since = null, until = null, grep = null, tail = null } = query;
    const places = query.after?.split(",").map((each) => each.split(":"));
    const after = places ? new Map(places.map(([node = "", ms]) => [node, Number(ms)])) : null;
    const statuses = query.status?.split(",") ?? [];
    const token = isLimited(cluster.token) ? cluster.token : null;
    const page = token ? (await ingress.status(cluster.left())).page?.domain : undefined;
    const own = token && {
      scope: scopeOf(token.jobs, await ingress.domains(cluster.left()), page),
    };
    const asked = { domain, statuses, since, until, grep, tail, after, ...own };
    const entries = (signal: AbortSignal) => ingress.requests(proxies, asked, signal);
    return {
      ...jsonStream(entries, 0),
      // A long search may find nothing for a while.
      keepalive: "\n",
      pieces: (signal) => joinedTexts(entries(signal), (entry) => `${JSON.stringify(entry)}\n`),
    };
  },
});

/** Only a manager knows the proxies, so without one, each node may be one. */
async function everyNode(cluster: Cluster): Promise<{ readonly proxies: readonly LoggingNode[] }> {
  const nodes = nodeSchema.array().parse((await cluster.read({ kind: "nodes" })).body);
  return { proxies: nodes.map(({ id, name }) => ({ node: id, name, state: "unknown" })) };
}
