import { z } from "zod";
import type { ProxiedService } from "../../state/overlay/traefik/configuration.ts";
import { endpointRowSchema, ingressPortSchema } from "../../state/schemas/overlay.ts";
import type {
  CheckStepView,
  ListenerView,
  LiveOverlayView,
  NetworkCheckView,
  NetworkView,
  NodeOverlayView,
  PathView,
  ServiceAddressView,
  Trial,
} from "../core/views/overlay-types.ts";

const text = z.string();
const texts = z.array(text);
const address = text.nullable().describe("The service's address; null outside the overlay");

export const nodeOverlaySchema: z.ZodType<NodeOverlayView> = z.discriminatedUnion("status", [
  z.object({
    status: z.literal("on"),
    subnet: text,
    port: z.int().describe("The UDP port of the tunnel"),
    unreachable: texts.describe("The nodes to which the tunnel has no direct path"),
  }),
  z.object({ status: z.literal("off"), reason: text, hint: text }),
]);

export const liveOverlaySchema: z.ZodType<LiveOverlayView> = z.object({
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

const serviceAddressSchema: z.ZodType<ServiceAddressView> = z.object({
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

const endpoint = z.object({
  slot: text,
  address: text,
  nodeName: text,
  state: endpointRowSchema.shape.state,
});

export const networkSchema: z.ZodType<NetworkView> = z.object({
  name: text,
  driver: text.describe("Any driver but overlay means a network of each node's engine"),
  created: z.boolean().optional().describe("Set if the network also exists without services"),
  internal: z.boolean(),
  services: z.array(z.object({ name: text, address, aliases: texts, tasks: z.array(endpoint) })),
});

export const stepsSchema: z.ZodType<readonly CheckStepView[]> = z.array(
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

const checkSchema: z.ZodType<NetworkCheckView> = z.object({
  ok: z.boolean().describe("False if the last step has failed"),
  steps: stepsSchema,
});

export const trialSchema: z.ZodType<Trial> = z.object({
  node: text,
  nodeName: text,
  task: text,
  caller: z.ipv4().nullable(),
  name: text,
  address: z.ipv4().nullable(),
  port: z.int().min(1).max(65_535).nullable(),
  targets: z.array(z.object({ slot: text, address: z.ipv4(), node: text, nodeName: text })),
});

export const pathSchema: z.ZodType<PathView> = z.object({
  steps: stepsSchema,
  trial: trialSchema.nullable(),
});

export const proxiedSchema: z.ZodType<readonly ProxiedService[]> = z.array(
  z.object({ key: text, labels: z.record(text, text), port: z.int().nullable(), addresses: texts }),
);

const listenerSchema: z.ZodType<ListenerView> = z.object({
  task: text,
  service: text,
  ports: z.array(z.int()).nullable().describe("Null if the node cannot tell, or does not answer"),
});

export const OVERLAY_SHAPES: Readonly<Record<string, z.ZodType>> = {
  Listener: listenerSchema,
  LiveOverlay: liveOverlaySchema,
  ServiceAddress: serviceAddressSchema,
  Network: networkSchema,
  NetworkCheck: checkSchema,
};
