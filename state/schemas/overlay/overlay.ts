import { z } from "zod";
import { blockText, parseBlock } from "../../../lib/net/ip-range.ts";
import { isLine } from "../../names.ts";
import { changeSchema } from "../data-of.ts";
import { countSchema, nodeIdSchema, taskIdSchema } from "../ids.ts";
import { routeProtocolSchema, routeSchema } from "../ingress/ingress.ts";
import { portNumberSchema, protocolSchema } from "../ip.ts";
import { since } from "../levels.ts";

/*
 * The rows from which a node builds its part of the overlay (decision 0042). Addresses, ports and
 * keys end up in commands that run as root, so their form is checked strictly. Names never do.
 */

const line = z.string().refine(isLine, "must be a single line of at most 1,000 characters");
export const ipv4Schema = z.ipv4();
export const subnetSchema = z.cidrv4();
const publicKey = z.string().regex(/^[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=$/);

/** The addresses of a cluster's overlay. */
export const rangeSchema = subnetSchema.refine((text) => {
  const block = parseBlock(text);
  return block !== null && blockText(block) === text && /\/(?:[89]|1\d|20)$/.test(text);
}, "must be an IPv4 subnet from /8 to /20, such as 10.192.0.0/11");

export const MAX_UNREACHABLE = 500;
export const MAX_YIELDED = 100;

/** Whether a node can carry the overlay. */
export const overlayFactsSchema = z.discriminatedUnion("kind", [
  z.object({
    kind: z.literal("on"),
    publicKey,
    /** The UDP port of the tunnel. */
    port: portNumberSchema,
    /** The ready nodes to which the tunnel finds no direct path, sorted. */
    unreachable: z.array(nodeIdSchema).max(MAX_UNREACHABLE),
    /** The ports, such as `22/tcp`, that the node leaves to the programs that it found there. */
    yielded: since(
      5,
      z
        .array(z.object({ port: z.string().regex(/^\d{1,5}\/\w{3,4}$/), program: line }))
        .max(MAX_YIELDED),
    ).optional(),
  }),
  z.object({
    kind: z.literal("off"),
    /** Completes the sentence "This node has no overlay, because". */
    reason: line,
    hint: line,
    /** Set if another node of the cluster carries the overlay on the same machine. */
    sharesMachine: z.literal(true).optional(),
  }),
]);

export const MAX_BARRIERS = 200;

/** What a node's firewall does with new connections from other machines, over IPv4. */
export const firewallFactsSchema = z.object({
  /** The ports that it keeps from strangers. `limited`: it admits some sources or interfaces. */
  barriers: z
    .array(
      z.object({
        protocol: protocolSchema,
        first: portNumberSchema,
        last: portNumberSchema,
        access: z.enum(["closed", "limited"]),
        firewall: line,
        /** The command that opens a port, with `PORT` for its number. */
        fix: line,
      }),
    )
    .max(MAX_BARRIERS),
  /** False if the node has failed to make its published ports obey. */
  isObeyed: z.boolean(),
  /** The node's own ports that do not follow from its addresses. */
  ownPorts: z
    .array(
      z.object({
        use: z.enum(["api", "discovery"]),
        protocol: protocolSchema,
        port: portNumberSchema,
      }),
    )
    .max(2),
});

/** The addresses on which an engine publishes ports that name none, where its settings have one. */
export const engineBindingsSchema = z.object({
  networks: ipv4Schema.optional(),
  defaultBridge: ipv4Schema.optional(),
});

const hostPortSchema = z.object({ host: portNumberSchema, protocol: protocolSchema });

/** A node that carries the overlay. The receiver itself is among them. */
export const peerRowSchema = z.object({
  node: nodeIdSchema,
  name: line,
  subnet: subnetSchema,
  publicKey,
  port: portNumberSchema,
  /** The node's libp2p addresses. */
  addresses: z.array(line),
  isDown: z.boolean(),
  unreachable: z.array(nodeIdSchema),
  /** Set for a worker: the topics that it follows besides the networks of its containers. */
  workerTopics: z.array(z.string()).optional(),
  /** The ports of its containers outside the overlay that obey its firewall. */
  filteredPorts: since(5, z.array(hostPortSchema).optional()),
});

/** A port that every node answers. */
export const ingressPortSchema = z.object({
  host: portNumberSchema,
  container: portNumberSchema,
  protocol: protocolSchema,
});

/** A port that a service takes over from another program. No `nodes` means all nodes. */
export const takenPortSchema = ingressPortSchema.extend({ nodes: z.array(z.string()) });

/** A port that passes the firewall of one node, as it did before a take-over or an upgrade. */
export const keptPortSchema = hostPortSchema.extend({ node: nodeIdSchema });

export const serviceRowSchema = z.object({
  /** `<job>.<service>` */
  key: z.string(),
  job: z.string(),
  name: z.string(),
  /** Processes use the address even if `isDnsrr` is set. */
  address: ipv4Schema,
  /** Whether the service's names lead to its tasks instead of its address. */
  isDnsrr: z.boolean(),
  /** By `networkKey`. The aliases include `container_name` and a `hostname` without templates. */
  networks: z.array(z.object({ key: z.string(), aliases: z.array(z.string()) })),
  ports: z.array(ingressPortSchema),
  takenPorts: z.array(takenPortSchema).optional(),
  /** Set if its `ports` obey the firewall of each node. */
  filtering: since(5, z.object({ except: z.array(keptPortSchema) }).optional()),
  routes: z.array(routeSchema).optional(),
});

/** A task that has an address. The row exists from its assignment until it has ended. */
export const endpointRowSchema = z.object({
  task: taskIdSchema,
  job: z.string(),
  /** The key of the service. Its row may be gone while the task stops. */
  service: z.string(),
  slot: z.int().min(1),
  node: nodeIdSchema,
  address: ipv4Schema,
  /**
   * - `waiting`: the container does not run.
   * - `unready`: it runs, but its health check has not passed.
   * - `serving`: it runs and is healthy, or has no health check.
   * - `unknown`: it had started, and the manager has lost sight of it.
   * - `draining`: it is to stop, and gets no new connections.
   */
  state: z.enum(["waiting", "unready", "serving", "unknown", "draining"]),
  /** The task's own networks and ports. During an update they may differ from the service's. */
  networks: z.array(z.string()),
  ports: z.array(ingressPortSchema),
  /** The ports that the engine publishes for it, and that obey the firewall of its node. */
  filteredPorts: since(5, z.array(hostPortSchema).optional()),
  /** Its own ports to which the engine's proxy passes IPv6 clients on. */
  ipv6Ports: since(
    5,
    z.array(ingressPortSchema.pick({ container: true, protocol: true })),
  ).optional(),
  /** Whether all its networks are internal, so that it has no way out of the overlay. */
  isInternal: z.boolean(),
  /** Set if it may not even reach its own machine, or a published port. */
  isIsolated: z.literal(true).optional(),
  /** The name of its container. Absent in a row from an older version. */
  name: z.string().optional(),
  /** Its `hostname` with the templates filled in. Null if the engine chooses it. */
  hostname: z.string().nullable(),
  /** The name servers that the file asks for. Empty means those of the machine. */
  resolvers: z.array(z.string()),
  /** Its `dns_search`. Absent means the search domains of the machine. */
  searchDomains: z.array(z.string()).optional(),
  /** Its `external_links`, each as `NAME` or `NAME:ALIAS`. */
  links: z.array(z.string()).optional(),
  /** Set if its service has routes. It lists those ports that an outdated task has elsewhere. */
  routePorts: z.array(z.object({ wanted: portNumberSchema, own: portNumberSchema })).optional(),
  /** Set if it has an active check. A `passive` task is reached only by its own names. */
  role: z.enum(["active", "passive"]).optional(),
  /** Set if its node is degraded. It then gets connections only if no other task can. */
  isAvoided: z.literal(true).optional(),
  /** Set if it is `unready`, but gets clients while no task is ready, as under Compose. */
  servesEarly: since(5, z.literal(true).optional()),
  /** Set while the proxies send it and its like this percentage of its service's requests. */
  canary: z
    .object({ id: z.string().regex(/^[\w.-]+$/), percent: z.int().min(1).max(100) })
    .optional(),
  /** Set while it has the new version of an update whose answers are judged. */
  release: z
    .string()
    .regex(/^[\w.-]+$/)
    .optional(),
  /** The routes, by `routeKey`, for which an outdated task has another protocol. Null is HTTP. */
  routeProtocols: z
    .array(z.object({ route: z.string(), own: routeProtocolSchema.nullable() }))
    .optional(),
});

/** What has changed for one node. */
export const overlayChangeSchema = z.object({
  range: rangeSchema,
  peers: changeSchema(peerRowSchema, nodeIdSchema),
  services: changeSchema(serviceRowSchema, z.string()),
  endpoints: changeSchema(endpointRowSchema, taskIdSchema),
});

/**
 * The overlay's section of an update for a worker. `full`: all earlier rows are gone. `hasMore`:
 * this is one page, and the section goes on in the next update.
 */
export const overlayUpdateSchema = z.object({
  full: z.boolean(),
  hasMore: z.boolean(),
  change: overlayChangeSchema,
});

/** Where the search for a free address of a pool begins. */
export const addressCursorSchema = z.object({ pool: z.string(), next: countSchema });

/** The address that a removed service had. */
export const formerAddressSchema = z.object({ service: z.string(), address: ipv4Schema });
