import { z } from "zod";
import { isDomain } from "../names.ts";
import { since } from "./levels.ts";
import { constraintSchema } from "./placement.ts";

/* Domains and paths end up in the maps of HAProxy, so their form is checked strictly. */

/** The most routes of one service. */
export const MAX_ROUTES = 100;
export const MAX_PATH_CHARACTERS = 200;

const port = z.int().min(1).max(65_535);

export const domainSchema = z
  .string()
  .refine(isDomain, "must be a domain in lower case and ASCII, such as shop.example.com");

/** Requests for this domain and path go to this port of the service's tasks. */
export const routeSchema = z.strictObject({
  domain: domainSchema,
  /** `/` or whole segments, such as `/api/v2`. The longest path that matches a request wins. */
  path: z
    .string()
    .max(MAX_PATH_CHARACTERS)
    .regex(/^(?:\/|(?:\/[\w.~%@:+=-]+)+)$/, "must be a path such as /api, without a final slash"),
  port,
});

/** Who issues the certificates of the domains for which the user has added none. */
const authoritySchema = z.discriminatedUnion("kind", [
  z.strictObject({
    kind: z.literal("acme"),
    url: z
      .url({ protocol: /^https$/ })
      .max(1_000)
      .describe("The address of the ACME directory"),
    email: z.email().max(254).nullable(),
    root: z
      .string()
      .max(64 * 1024)
      .nullable()
      .describe("In PEM: the root that the directory's own HTTPS needs, if it is a private one"),
  }),
  z.strictObject({ kind: z.literal("internal") }),
  z.strictObject({ kind: z.literal("none") }),
]);

export const ingressSettingsSchema = z.strictObject({
  isEnabled: z.boolean(),
  constraints: z
    .array(constraintSchema)
    .max(16)
    .describe("Only the nodes that meet all of them run a proxy"),
  httpPort: port,
  httpsPort: port,
  loadBalancers: z
    .array(z.union([z.cidrv4(), z.cidrv6(), z.ipv4(), z.ipv6()], "must be an address or a subnet"))
    .max(32)
    .describe("Connections from these subnets must begin with the PROXY protocol"),
  authority: authoritySchema,
  hasAccessLog: since(3, z.boolean().optional().describe("Absent means true")),
});

export const floatingAddressSchema = z.union([z.ipv4(), z.ipv6()], "must be an IP address");

/** How visitors find a healthy proxy when a machine dies. See decision 0104. */
export const failoverSchema = z.strictObject({
  address: floatingAddressSchema.nullable().describe("Without a hook, its holder announces it"),
  hook: z
    .strictObject({ job: z.string().max(256), service: z.string().max(256) })
    .nullable()
    .describe("Runs as a one-off task whenever the holder or the healthy proxies change"),
});
