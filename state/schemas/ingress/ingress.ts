import { z } from "zod";
import { CONFIG_NAME, CONFIG_NAME_RULE, isDomain, isWildcard } from "../../names.ts";
import { countSchema, nodeIdSchema } from "../ids.ts";
import { constraintSchema } from "../placement.ts";

/* Domains and paths end up in the maps of HAProxy, so their form is checked strictly. */

/** The most routes of one service. */
export const MAX_ROUTES = 100;
export const MAX_PATH_CHARACTERS = 200;
/** The limits of one route. HAProxy keeps room for the headers in each of its buffers. */
export const MAX_SUBNETS = 100;
export const MAX_HEADERS = 30;
export const MAX_HEADER_BYTES = 8_000;
/** It must fit into one command of HAProxy's socket. */
export const MAX_PAGE_BYTES = 8_000;
export const MAX_REQUESTS_PER_MINUTE = 1_000_000;

/** These say where a response ends, how it is encoded, or what becomes of its connection. */
const FRAMING =
  /^(?:content-(?:length|encoding|range)|transfer-encoding|te|trailer|(?:proxy-)?connection|keep-alive|upgrade|sec-websocket-.*)$/;

const port = z.int().min(1).max(65_535);

export const domainSchema = z
  .string()
  .refine(isDomain, "must be a domain in lower case and ASCII, such as shop.example.com");

export const routeDomainSchema = domainSchema.or(
  z.string().refine(isWildcard, "must be a wildcard such as *.example.com"),
);

export const subnetOrAddressSchema = z.union(
  [z.cidrv4(), z.cidrv6(), z.ipv4(), z.ipv6()],
  "must be an address or a subnet",
);

/** In lower case. It can enter HAProxy's configuration, so it must need no quotes. */
export const headerNameSchema = z
  .string()
  .regex(/^[a-z][a-z\d_-]{0,63}$/, "must be a name of up to 64 letters, digits and dashes")
  .refine((name) => !FRAMING.test(name), "frames the response, so a route cannot change it");

export const headerValueSchema = z
  .string()
  .regex(/^[^\p{Cc}\p{Cs}\u2028\u2029]*$/u, "must not have line ends or control characters");

export const headersSchema = z
  .record(headerNameSchema, headerValueSchema)
  .refine((all) => Object.keys(all).length <= MAX_HEADERS, `must be at most ${MAX_HEADERS} headers`)
  .refine(
    (all) =>
      new TextEncoder().encode(Object.entries(all).flat().join("")).length <= MAX_HEADER_BYTES,
    `must have at most ${MAX_HEADER_BYTES} bytes in all names and values`,
  );

/** The secret with the logins of a route. The fields are those of a service's files. */
export const passwordSchema = z.strictObject({
  external: z.boolean(),
  name: z.string().regex(CONFIG_NAME, CONFIG_NAME_RULE),
  version: countSchema,
});

export const outagePageSchema = z
  .string()
  .regex(/^[^\0\p{Cs}]+$/u, "must be a text that is not empty")
  .refine(
    (page) => new TextEncoder().encode(page).length <= MAX_PAGE_BYTES,
    `must have at most ${MAX_PAGE_BYTES} bytes`,
  );

export const routeProtocolSchema = z.enum(["https", "grpc", "grpcs"]);

const flag = (meaning: string): z.ZodOptional<z.ZodLiteral<true>> =>
  z.literal(true).optional().describe(meaning);

/** Requests for this domain and path go to this port of the service's tasks. */
export const routeSchema = z.strictObject({
  domain: routeDomainSchema,
  /** `/` or whole segments, such as `/api/v2`. The longest path that matches a request wins. */
  path: z
    .string()
    .max(MAX_PATH_CHARACTERS)
    .regex(/^(?:\/|(?:\/[\w.~%@:+=-]+)+)$/, "must be a path such as /api, without a final slash"),
  port,
  redirect: domainSchema.optional().describe("The proxy sends visitors to this domain"),
  headers: headersSchema.optional().describe("Of responses. An empty value removes one"),
  password: passwordSchema.optional().describe("The secret that has the logins"),
  allow: z.array(subnetOrAddressSchema).min(1).max(MAX_SUBNETS).optional(),
  stripsPrefix: flag("Tasks get the path without that of the route"),
  isSticky: flag("A visitor stays with one task"),
  protocol: routeProtocolSchema.optional().describe("Absent means HTTP"),
  hasPlainHttp: flag("The route is also served without TLS"),
  reusesConnections: z.literal(false).optional().describe("GET and HEAD run once too"),
  isChecked: z.literal(false).optional().describe("Its answers judge no task or release"),
  requestsPerMinute: z
    .int()
    .min(1)
    .max(MAX_REQUESTS_PER_MINUTE)
    .optional()
    .describe("The limit of each visitor"),
  outagePage: outagePageSchema.optional().describe("HTML for the proxy's 502 and 503"),
});

/** How lego writes the records of ACME's DNS challenge. See decision 0112. */
export const dnsSchema = z.strictObject({
  provider: z
    .string()
    // One would run a program on the manager, and the other needs a person.
    .regex(/^(?!(?:exec|manual)$)[a-z\d][a-z\d-]{0,39}$/, "must be the code of a DNS provider")
    .describe("As `lego dnshelp` lists it, but not exec or manual"),
  secret: z.string().regex(CONFIG_NAME, CONFIG_NAME_RULE).describe("It has lego's variables"),
  resolvers: z
    .array(z.string().refine(isResolver, "must be an address with a port, such as 1.1.1.1:53"))
    .max(8)
    .describe("Empty means those of the manager's machine"),
  zones: z
    .array(domainSchema)
    .max(100)
    .describe("Domains outside these use the HTTP challenge. Empty means all domains"),
});

function isResolver(text: string): boolean {
  const [, v6, v4, digits] = /^(?:\[(.+)\]|(.+)):(\d+)$/.exec(text) ?? [];
  const isAddress = z.ipv6().safeParse(v6).success || z.ipv4().safeParse(v4).success;
  return isAddress && port.safeParse(Number(digits)).success;
}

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
    dns: dnsSchema.optional(),
  }),
  z.strictObject({ kind: z.literal("internal") }),
  z.strictObject({ kind: z.literal("none") }),
]);

export const MAX_TRUSTED_PROXIES = 500;
const MAX_PROXY_WORKERS = 100;

export const ingressSettingsSchema = z.strictObject({
  isEnabled: z.boolean(),
  constraints: z
    .array(constraintSchema)
    .max(16)
    .describe("Only the full members that meet all of them run a proxy"),
  httpPort: port,
  httpsPort: port,
  loadBalancers: z
    .array(subnetOrAddressSchema)
    .max(32)
    .describe("Connections from these subnets must begin with the PROXY protocol"),
  authority: authoritySchema,
  hasAccessLog: z.boolean().optional().describe("Absent means true"),
  reusesConnections: z
    .boolean()
    .optional()
    .describe("Whether GET and HEAD share connections. Absent means true"),
  trustedProxies: z
    .array(
      subnetOrAddressSchema.refine((it) => !it.endsWith("/0"), "must not include every address"),
    )
    .max(MAX_TRUSTED_PROXIES)
    .optional()
    .describe("X-Forwarded-For and X-Forwarded-Proto count if a request comes from these"),
  workers: z
    .array(nodeIdSchema)
    .max(MAX_PROXY_WORKERS)
    .optional()
    .describe("The ids of the workers that run a proxy, whatever their labels are"),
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

/** Where the proxies serve the page. See decision 0138. */
export const publishedPageSchema = z.strictObject({ domain: domainSchema });
