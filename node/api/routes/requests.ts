import { REQUEST_ROUTES } from "../../../contract/requests.ts";
import { handlersOf } from "../call.ts";
import { joinedTexts } from "../../network/peers/joined-texts.ts";
import { jsonStream } from "./streams.ts";

export const REQUEST_HANDLERS = handlersOf(REQUEST_ROUTES, {
  listRequests: async ({ cluster, query }, { backend: { ingress } }) => {
    await ingress.requireLevel(cluster.left(), 3, "The access log");
    const { proxies } = await ingress.status(cluster.left());
    const { domain = null, since = null, until = null, grep = null, tail = null } = query;
    const places = query.after?.split(",").map((each) => each.split(":"));
    const after = places ? new Map(places.map(([node = "", ms]) => [node, Number(ms)])) : null;
    const statuses = query.status?.split(",") ?? [];
    const asked = { domain, statuses, since, until, grep, tail, after };
    const entries = (signal: AbortSignal) => ingress.requests(proxies, asked, signal);
    return {
      ...jsonStream(entries, 0),
      // A long search may find nothing for a while.
      keepalive: "\n",
      pieces: (signal) => joinedTexts(entries(signal), (entry) => `${JSON.stringify(entry)}\n`),
    };
  },
});
