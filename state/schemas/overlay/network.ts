import { z } from "zod";
import { VOLUME_DRIVER } from "../../names.ts";
import { countSchema } from "../ids.ts";
import { keySchema, textSchema as text } from "../text.ts";

/** The engine's option for the name of a container's network interface. */
export const INTERFACE_OPTION = "com.docker.network.endpoint.ifname";

export const MAX_IGNORED_SUBNETS = 16;

/** A name that Docker accepts for a network. */
const engineName = z
  .string()
  .regex(/^[A-Za-z0-9][A-Za-z0-9_.-]{0,254}$/, "must have letters, digits, _, . and -");
const record = z.record(keySchema, text);
const address = text.min(1).max(64);
const yes = z.literal(true).optional();

/** A range of addresses of a network. */
const poolSchema = z.strictObject({
  subnet: address.optional(),
  ipRange: address.optional(),
  gateway: address.optional(),
  /** Addresses that no container gets, by name. */
  reserved: z.record(keySchema, address).optional(),
});

/**
 * A network that the containers of a service join, and how they join it. Fields that the user has
 * not set are absent.
 */
export const networkSchema = z.strictObject({
  /** The name in the file. The engine calls the network `<job>_<name>`. */
  name: engineName.max(128),
  /** The name on the engine, if it is not `<job>_<name>`. */
  engineName: engineName.optional(),
  /** If set, orch never creates the network, so tasks need a node that already has it. */
  isExternal: yes,
  /** Whether the network has no way out. */
  isInternal: yes,
  isAttachable: yes,
  /** Absent means the usual driver. */
  driver: z
    .string()
    .regex(VOLUME_DRIVER, "must be the name of a network driver, such as bridge")
    .optional(),
  driverOptions: record.optional(),
  labels: record.optional(),
  hasIpv4: z.boolean().optional(),
  hasIpv6: z.boolean().optional(),
  ipam: z
    .strictObject({
      driver: text.min(1).optional(),
      options: record.optional(),
      pools: z.array(poolSchema).optional(),
    })
    .optional(),
  /** Further names of the service in this network. */
  aliases: z.array(text.min(1).max(255)).optional(),
  ipv4Address: address.optional(),
  ipv6Address: address.optional(),
  linkLocalAddresses: z.array(address).optional(),
  macAddress: address.optional(),
  /** The network with the highest priority provides the container's default gateway. */
  gatewayPriority: z.int().min(-1_000_000).max(1_000_000).optional(),
  /** Options of the driver for the container's own end. */
  endpointOptions: record.optional(),
});

/** What a user says about a new network. */
export const newNetworkSchema = networkSchema
  .pick({ isInternal: true, isAttachable: true, driverOptions: true, labels: true })
  .extend({
    name: engineName,
    /** The subnets that the user has asked for. No task gets an address from them. */
    ignoredSubnets: z.array(address).max(MAX_IGNORED_SUBNETS).optional(),
  });

/** A network that a user has created. It exists even while no service joins it. */
export const networkRecordSchema = newNetworkSchema.extend({
  createdAtMs: countSchema,
  createdIndex: countSchema,
});
