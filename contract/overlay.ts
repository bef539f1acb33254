import { z } from "zod";
import type { ProxiedService } from "../state/overlay/traefik/configuration.ts";
import type { DataOf } from "../state/schemas/data-of.ts";
import { newNetworkSchema } from "../state/schemas/overlay/network.ts";
import { endpointRowSchema, ingressPortSchema } from "../state/schemas/overlay/overlay.ts";
import { portNumberSchema } from "../state/schemas/ip.ts";
import { shape } from "./common.ts";
import { jobParams, NAME_SCHEMA, nodeParams, QUERY, READ_QUERY } from "./input.ts";
import { listOf, one, read, write } from "./route.ts";

const text = z.string();
const texts = z.array(text);
const address = text.nullable().describe("The service's address; null outside the overlay");

/** A node's part in the overlay, as the cluster has recorded it. */
export const nodeOverlaySchema = z.discriminatedUnion("status", [
  z.object({
    status: z.literal("on"),
    subnet: text,
    port: z.int().describe("The UDP port of the tunnel"),
    unreachable: texts.describe("The nodes to which the tunnel has no direct path"),
    conflicts: z
      .array(z.object({ port: text, program: text, job: text }))
      .optional()
      .describe("The published ports that the node leaves to another program"),
  }),
  z.object({ status: z.literal("off"), reason: text, hint: text }),
]);
export type NodeOverlayView = DataOf<typeof nodeOverlaySchema>;

/** What a node says about its part in the overlay right now. */
export const liveOverlaySchema = shape("LiveOverlay", {
  wireguard: z.enum(["kernel", "userspace"]).nullable().describe("Null without the overlay"),
  tunnels: z.array(
    z.object({
      node: text,
      name: text,
      endpoint: text.nullable().describe("The address and UDP port to which packets are sent"),
      via: text.nullable().describe("The node that passes the packets on; null on a direct path"),
      handshakeAgeMs: z.number().nullable(),
      silent: z.boolean(),
      mtu: z.int(),
    }),
  ),
  ports: z.array(text).describe("The published ports in the firewall rules of this node"),
  refusedPorts: z
    .array(z.object({ port: text, reason: text }))
    .describe("The published ports that this node does not answer"),
  error: text.nullable().describe("Why the node's tables are out of date"),
});
export interface LiveOverlayView extends DataOf<typeof liveOverlaySchema> {}

export const serviceAddressSchema = shape("ServiceAddress", {
  name: text.describe("<job>.<service>"),
  address,
  endpointMode: z.enum(["vip", "dnsrr"]),
  healthy: z.int(),
  desired: z.int(),
  complete: z.int().exactOptional().describe("As for a service of a job, but absent if it is 0"),
  ended: z.int().exactOptional().describe("As for a service of a job"),
  ports: z.array(ingressPortSchema).describe("The ports that every node answers"),
  nodePorts: z
    .array(ingressPortSchema)
    .describe("The ports that only the nodes of its tasks answer"),
  networks: texts,
});
export interface ServiceAddressView extends DataOf<typeof serviceAddressSchema> {}

const endpoint = z.object({
  slot: text,
  address: text,
  nodeName: text,
  state: endpointRowSchema.shape.state,
});
export interface EndpointView extends DataOf<typeof endpoint> {}

export const networkSchema = shape("Network", {
  name: text,
  driver: text.describe("Any driver but overlay means a network of each node's engine"),
  created: z.boolean().optional().describe("Set if the network also exists without services"),
  internal: z.boolean(),
  services: z.array(z.object({ name: text, address, aliases: texts, tasks: z.array(endpoint) })),
});
export interface NetworkView extends DataOf<typeof networkSchema> {}

export const stepsSchema = z.array(
  z.object({
    step: z.enum([
      "caller",
      "service",
      "network",
      "health",
      "name",
      "rules",
      "tunnel",
      "connection",
    ]),
    result: z.enum(["ok", "failed", "skipped"]),
    message: text,
    hint: text,
  }),
);
export type CheckStepView = DataOf<typeof stepsSchema>[number];

/** The steps end with the first one that has failed. */
export const checkSchema = shape("NetworkCheck", {
  ok: z.boolean().describe("False if the last step has failed"),
  steps: stepsSchema,
});
export interface NetworkCheckView extends DataOf<typeof checkSchema> {}

/** What the caller's node must try for `orch network check`. */
export const trialSchema = z.object({
  node: text,
  nodeName: text,
  task: text,
  caller: z.ipv4().nullable().describe("Null if the caller uses the network of its machine"),
  name: text,
  address: z.ipv4().nullable().describe("Null if the name leads directly to tasks"),
  port: z.int().min(1).max(65_535).nullable(),
  targets: z.array(z.object({ slot: text, address: z.ipv4(), node: text, nodeName: text })),
});
export interface Trial extends DataOf<typeof trialSchema> {}

/** The steps that the state decides. `trial` is null if one of them has not passed. */
export const pathSchema = z.object({
  steps: stepsSchema,
  trial: trialSchema.nullable(),
});
export interface PathView extends DataOf<typeof pathSchema> {}

export const proxiedSchema: z.ZodType<readonly ProxiedService[]> = z.array(
  z.object({ key: text, labels: z.record(text, text), port: z.int().nullable(), addresses: texts }),
);

/** The TCP ports on which a running task takes connections from outside. */
export const listenerSchema = shape("Listener", {
  task: text,
  service: text,
  ports: z.array(z.int()).nullable().describe("Null if the node cannot tell, or does not answer"),
});
export interface ListenerView extends DataOf<typeof listenerSchema> {}

const openPortSchema = shape("OpenPort", {
  node: text,
  ports: text.describe(
    "Such as 80/tcp or 5000-5099/udp. `any` if the node has not named its programs",
  ),
  owner: text.describe(
    "<job>.<service>, `program: <name>`, or nodes, tunnel, discovery, api or ingress",
  ),
  access: z
    .enum(["open", "passes", "limited", "closed", "taken", "unknown"])
    .describe(
      "`passes`: open despite the firewall. `limited`: open to some sources or interfaces. `taken`: another program has the ingress's port",
    ),
  firewall: text.nullable().describe("The firewall that has no rule to admit everybody"),
  command: text.nullable().describe("Adds such a rule, if root runs it on the node"),
});
export interface OpenPortView extends DataOf<typeof openPortSchema> {}

export const OVERLAY_ROUTES = {
  listServices: read({
    path: "/v1/services",
    summary: "Lists the services of all jobs with their addresses and published ports",
    answer: listOf(serviceAddressSchema),
  }),
  listNetworks: read({
    path: "/v1/networks",
    summary: "Lists the networks of all services that are not stopped",
    answer: listOf(networkSchema),
  }),
  listPorts: read({
    path: "/v1/ports",
    summary: "Lists the ports that each node offers to other machines, and what its firewall does",
    answer: listOf(openPortSchema),
  }),
  filterPorts: write({
    method: "POST",
    path: "/v1/jobs/{name}/filter-ports",
    summary: "Makes the ports that a take-over or an upgrade has kept open obey the firewall",
    params: jobParams,
  }),
  getNetwork: read({
    path: "/v1/networks/{name}",
    summary: "Returns one network with its services and tasks",
    params: z.strictObject({ name: NAME_SCHEMA }),
    answer: one(networkSchema),
  }),
  restoreNetwork: write({
    method: "POST",
    path: "/v1/networks/{name}/restore",
    summary: "Creates a network from a backup, unless there is a network of this name",
    params: newNetworkSchema.pick({ name: true }),
    body: newNetworkSchema.omit({ name: true }),
    faults: ["conflict", "too-large"],
  }),
  checkNetwork: read({
    path: "/v1/tasks/{id}/reach/{name}",
    summary: "Checks step by step whether a task reaches a service, and tries a TCP connection",
    params: z.strictObject({
      id: NAME_SCHEMA.describe("The caller: a task, a slot or <job>.<service>"),
      name: NAME_SCHEMA.describe("The name that the caller uses, or <job>.<service>"),
    }),
    query: READ_QUERY.extend({
      port: z
        .string()
        .transform(Number)
        .pipe(portNumberSchema)
        .optional()
        .describe("Default: the service's first published or exposed TCP port"),
    }),
    answer: one(checkSchema),
    faults: ["not-found", "no-manager", "unreachable"],
  }),
  listListeners: read({
    path: "/v1/jobs/{name}/listeners",
    summary: "Asks on which ports the newest tasks with TCP ports and no health check listen",
    params: jobParams,
    query: READ_QUERY.extend({ all: QUERY.all.describe("Also ask tasks that publish no port") }),
    answer: listOf(listenerSchema),
  }),
  getNodeOverlay: read({
    path: "/v1/nodes/{id}/overlay",
    summary: "Asks a node about its tunnels and its published ports",
    params: nodeParams,
    answer: one(liveOverlaySchema),
    faults: ["not-found", "no-manager", "unreachable"],
  }),
  getTraefik: read({
    path: "/v1/traefik",
    summary:
      "Returns the traefik.* labels of all services in the format of Traefik's HTTP provider",
    query: READ_QUERY.extend({
      exposedByDefault: z
        .enum(["true", "false"])
        .optional()
        .describe("false: only services with traefik.enable=true"),
    }),
    answer: { kind: "document" },
  }),
};
