import { z } from "zod";
import { nodeSchema } from "../../../contract/nodes.ts";
import { OVERLAY_ROUTES, pathSchema, proxiedSchema } from "../../../contract/overlay.ts";
import { taskSchema } from "../../../contract/tasks.ts";
import { isUnchecked, portsToWatch } from "../../../lib/net/watched-ports.ts";
import { traefikConfiguration } from "../../../state/overlay/traefik/configuration.ts";
import { MAX_PROBED } from "../../features/streams/task-ports.ts";
import { namedNodesSchema } from "../../network/peers/request.ts";
import { handlersOf, json, reads, writes } from "../call.ts";
import { checkPaths } from "../submit/network-checks.ts";

export const OVERLAY_HANDLERS = handlersOf(OVERLAY_ROUTES, {
  listServices: reads(() => ({ kind: "services" })),
  listNetworks: reads(() => ({ kind: "networks", network: null })),
  listPorts: async ({ cluster }) => {
    const nodes = namedNodesSchema.parse((await cluster.read({ kind: "nodes" })).body);
    const listeners = await cluster.inspector.outerListeners(nodes, cluster.left());
    const { body, headers } = await cluster.read({ kind: "ports", listeners });
    return json(body, headers);
  },
  filterPorts: writes(({ params }) => ({ kind: "ports-filter", job: params.name })),
  getNetwork: reads(({ params: { name } }) => ({ kind: "networks", network: name })),
  restoreNetwork: writes(({ params, body }) => ({
    kind: "network-create",
    network: { ...params, ...body },
  })),
  checkNetwork: async ({ cluster, params, query: { port = null } }) => {
    const read = await cluster.read({ kind: "path", from: params.id, to: params.name, port });
    const paths = z.array(pathSchema).parse(read.body);
    const check = await checkPaths(paths, (trial) =>
      cluster.inspector.tryPath(trial, cluster.left()),
    );
    return json(check, read.headers);
  },
  listListeners: async ({ cluster, params: { name: job }, query }) => {
    const read = { kind: "tasks", job, service: null, node: null, all: false } as const;
    const { body, headers } = await cluster.read(read);
    const tasks = z
      .array(taskSchema)
      .parse(body)
      .filter((task) => (query.all === true ? isUnchecked(task) : portsToWatch(task).length > 0))
      .toSorted((a, b) => Date.parse(b.createdAt) - Date.parse(a.createdAt))
      .slice(0, MAX_PROBED);
    return json(await cluster.inspector.listenersOf(tasks, cluster.left()), headers);
  },
  getNodeOverlay: async ({ cluster, params }) => {
    const { body, headers } = await cluster.read({ kind: "node", node: params.id });
    return json(await cluster.inspector.status(nodeSchema.parse(body), cluster.left()), headers);
  },
  getTraefik: async ({ cluster, query }) => {
    const { body, headers } = await cluster.read({ kind: "proxied", task: null });
    const { configuration } = traefikConfiguration(
      proxiedSchema.parse(body),
      query.exposedByDefault !== "false",
    );
    return json(configuration, headers);
  },
});
