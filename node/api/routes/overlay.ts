import { z } from "zod";
import {
  labelWarning,
  proxiedService,
  traefikConfiguration,
} from "../../../state/overlay/traefik/configuration.ts";
import { portNumberSchema } from "../../../state/schemas/service.ts";
import type { JobSpec } from "../../../state/spec.ts";
import type { ProblemView } from "../../../contract/common.ts";
import { nodeSchema } from "../../../contract/nodes.ts";
import { pathSchema, proxiedSchema } from "../../../contract/overlay.ts";
import { taskSchema } from "../../../contract/tasks.ts";
import { MAX_PROBED } from "../backend.ts";
import { json, NO_BODY, type Route, route, type Cluster } from "../call.ts";
import { changeWarnings, checkPaths, externalWarnings } from "../submit/network-checks.ts";
import { NAME_SCHEMA, NO_PARAMS, READ_QUERY, readRoute } from "./plain.ts";
import { portsToWatch } from "../../../lib/watched-ports.ts";
import { listInWords } from "../../../lib/words.ts";

export const OVERLAY_ROUTES: readonly Route[] = [
  readRoute({
    id: "listServices",
    path: "/v1/services",
    summary: "Lists the services of all jobs with their addresses and published ports",
    params: NO_PARAMS,
    answer: { kind: "list", shape: "ServiceAddress" },
    query: () => ({ kind: "services" }),
  }),
  readRoute({
    id: "listNetworks",
    path: "/v1/networks",
    summary: "Lists the networks of all services that are not stopped",
    params: NO_PARAMS,
    answer: { kind: "list", shape: "Network" },
    query: () => ({ kind: "networks", network: null }),
  }),
  readRoute({
    id: "getNetwork",
    path: "/v1/networks/{name}",
    summary: "Returns one network with its services and tasks",
    params: z.strictObject({ name: NAME_SCHEMA }),
    answer: { kind: "one", shape: "Network" },
    query: ({ name }) => ({ kind: "networks", network: name }),
  }),
  route({
    id: "checkNetwork",
    method: "GET",
    path: "/v1/tasks/{id}/reach/{name}",
    summary: "Checks step by step whether a task reaches a service, and tries a TCP connection",
    params: z.strictObject({
      id: NAME_SCHEMA.describe("The caller: a task, a slot or <job>.<service>"),
      name: NAME_SCHEMA.describe("The name that the caller uses, or <job>.<service>"),
    }),
    query: z.strictObject({
      ...READ_QUERY.shape,
      port: z
        .string()
        .transform(Number)
        .pipe(portNumberSchema)
        .optional()
        .describe("Default: the service's first published or exposed TCP port"),
    }),
    headers: ["orch-timeout"],
    body: NO_BODY,
    answer: { kind: "one", shape: "NetworkCheck" },
    faults: ["not-found", "no-manager", "unreachable"],
    run: async ({ cluster, params, query: { port = null } }) => {
      const read = await cluster.read({ kind: "path", from: params.id, to: params.name, port });
      const paths = z.array(pathSchema).parse(read.body);
      const check = await checkPaths(paths, (trial) =>
        cluster.inspector.tryPath(trial, cluster.left()),
      );
      return json(check, read.headers);
    },
  }),
  route({
    id: "listListeners",
    method: "GET",
    path: "/v1/jobs/{name}/listeners",
    summary: "Asks on which ports the newest tasks with TCP ports and no health check listen",
    params: z.strictObject({ name: NAME_SCHEMA }),
    query: READ_QUERY,
    headers: ["orch-timeout"],
    body: NO_BODY,
    answer: { kind: "list", shape: "Listener" },
    faults: ["not-found", "no-manager"],
    run: async ({ cluster, params: { name: job } }, { backend }) => {
      const read = { kind: "tasks", job, service: null, node: null, all: false } as const;
      const { body, headers } = await cluster.read(read);
      // At level 1, a node may not know the question.
      if (backend.featureLevel < 2) return json([], headers);
      const tasks = z
        .array(taskSchema)
        .parse(body)
        .filter((task) => portsToWatch(task).length > 0)
        .toSorted((a, b) => Date.parse(b.createdAt) - Date.parse(a.createdAt))
        .slice(0, MAX_PROBED);
      return json(await cluster.inspector.listenersOf(tasks, cluster.left()), headers);
    },
  }),
  route({
    id: "getNodeOverlay",
    method: "GET",
    path: "/v1/nodes/{id}/overlay",
    summary: "Asks a node about its tunnels and its published ports",
    params: z.strictObject({ id: NAME_SCHEMA.describe("The node's id or name") }),
    query: READ_QUERY,
    headers: ["orch-timeout"],
    body: NO_BODY,
    answer: { kind: "one", shape: "LiveOverlay" },
    faults: ["not-found", "no-manager", "unreachable"],
    run: async ({ cluster, params }) => {
      const { body, headers } = await cluster.read({ kind: "node", node: params.id });
      return json(await cluster.inspector.status(nodeSchema.parse(body), cluster.left()), headers);
    },
  }),
  route({
    id: "getTraefik",
    method: "GET",
    path: "/v1/traefik",
    summary:
      "Returns the traefik.* labels of all services in the format of Traefik's HTTP provider",
    params: NO_PARAMS,
    query: z.strictObject({
      ...READ_QUERY.shape,
      exposedByDefault: z
        .enum(["true", "false"])
        .optional()
        .describe("false: only services with traefik.enable=true"),
    }),
    headers: ["orch-timeout"],
    body: NO_BODY,
    answer: { kind: "document" },
    faults: ["no-manager"],
    run: async ({ cluster, query }) => {
      const { body, headers } = await cluster.read({ kind: "proxied", task: null });
      const { configuration } = traefikConfiguration(
        proxiedSchema.parse(body),
        query.exposedByDefault !== "false",
      );
      return json(configuration, headers);
    },
  }),
];

/** Returns warnings about a submitted job. Throws OrchError `conflict` if a port is taken. */
export async function checkNetworking(
  spec: JobSpec,
  cluster: Cluster,
): Promise<readonly ProblemView[]> {
  const unchecked = await checkPorts(spec, cluster);
  const networks = await Promise.all([
    externalWarnings(spec, cluster),
    changeWarnings(spec, cluster),
  ]);
  return [...networks.flat(), ...traefikWarnings(spec), ...unchecked];
}

/** Throws OrchError `conflict` if a program has a port of the job. Warns about silent nodes. */
export async function checkPorts(spec: JobSpec, cluster: Cluster): Promise<readonly ProblemView[]> {
  const silent = await cluster.inspector.requireFreePorts(spec, () => true, cluster.left());
  if (silent.length === 0) return [];
  const names = silent.length > 5 ? `${silent.length} nodes` : listInWords(silent);
  const message = `the check for programs on the published ports got no answer from ${names}`;
  const hint =
    "Such a program keeps its port. `orch node inspect` shows the ports that a node does not answer.";
  return [{ file: "", line: 0, column: 0, path: "", message, hint }];
}

function traefikWarnings({ name, services }: JobSpec): readonly ProblemView[] {
  return services.flatMap((service) => {
    const proxied = proxiedService(name, service);
    const message = proxied && labelWarning(proxied);
    if (message === null) return [];
    const hint = "This matters only if Traefik reads its configuration from orch.";
    return { file: "", line: 0, column: 0, path: `services.${service.name}`, message, hint };
  });
}
