import { z } from "zod";
import type { DataOf } from "../state/schemas/data-of.ts";
import { sickTaskSchema } from "../state/schemas/ingress/answers.ts";
import {
  failoverSchema,
  ingressSettingsSchema,
  publishedPageSchema,
  routeSchema,
} from "../state/schemas/ingress/ingress.ts";
import { count, shape, time, writeSchema } from "./common.ts";
import { flag, NAME_SCHEMA, WRITE_QUERY } from "./input.ts";
import { listOf, one, route, write } from "./route.ts";

/** HAProxy takes a key with its chain in one buffer of 32 KiB. */
export const MAX_PEM_CHARACTERS: number = 28 * 1024;
/** A file may also have comments, and parts that are not needed. */
export const MAX_PEM_FILE_CHARACTERS: number = 4 * MAX_PEM_CHARACTERS;

export const INGRESS_CODES = [
  "ingress-off",
  "proxy-missing",
  "proxy-starting",
  "proxy-failing",
  "proxy-unknown",
  "proxy-drained",
  "proxy-limited",
  "port-blocked",
  "route-no-task",
  "route-no-overlay",
  "route-no-port",
  "route-port-closed",
  "route-not-http",
  "route-no-answer",
  "route-closed",
  "route-unconfirmed",
  "route-loop",
  "certificate-pending",
  "certificate-missing",
  "certificate-failed",
  "certificate-expiring",
  "certificate-expired",
  "address-unheld",
  "address-conflict",
  "address-at-risk",
  "hook-running",
  "hook-failed",
  "page-failing",
] as const;
export type IngressCode = (typeof INGRESS_CODES)[number];

const problem = z
  .object({
    code: z.enum(INGRESS_CODES).optional(),
    message: z.string(),
    hint: z.string().describe("What to do next"),
    remedy: z
      .array(z.string())
      .optional()
      .describe("The arguments of an orch command that ends it"),
  })
  .nullable();
export type IngressProblem = NonNullable<DataOf<typeof problem>>;

export const floatingSchema = z.object({
  state: z
    .enum(["holds", "ready", "starting", "failing", "elsewhere"])
    .describe("`ready`: it can take the address. `elsewhere`: the address is on another network"),
  problem,
});
export interface FloatingView extends DataOf<typeof floatingSchema> {}

export const proxySchema = shape("Proxy", {
  node: z.string(),
  name: z.string(),
  state: z
    .enum(["serving", "starting", "failing", "unknown", "off"])
    .describe("`unknown`: the node is down or did not answer. `off`: it is not to run a proxy"),
  version: z.string().nullable().describe("Of the HAProxy that runs"),
  problem,
  isWorker: z.literal(true).optional().describe("It runs a proxy only if the settings name it"),
  floating: floatingSchema.optional().describe("Its part in the floating address"),
});
export interface ProxyView extends DataOf<typeof proxySchema> {}

export const failoverViewSchema = shape("Failover", {
  ...failoverSchema.shape,
  state: z
    .enum(["serving", "waiting", "failing", "off"])
    .describe("`waiting`: the address moves, or the hook runs. `off`: ingress is not enabled"),
  holder: z.string().nullable().describe("The name of the node that has the address"),
  problem,
  failedJob: z.string().nullable().describe("The job with the output of the hook's failed run"),
});
export interface FailoverView extends DataOf<typeof failoverViewSchema> {}

export const certificateSchema = shape("Certificate", {
  name: z.string().describe("The domain, or the first name of a certificate that a user has added"),
  source: z.enum(["own", "acme", "internal"]),
  names: z.array(z.string()),
  issuer: z.string(),
  serial: z.string(),
  expiresAt: time,
  renewsAt: time.nullable().describe("Null if orch does not renew it"),
});
export interface CertificateView extends DataOf<typeof certificateSchema> {}

export const pageViewSchema = shape("PublishedPage", {
  domain: z.string(),
  url: z.string(),
  state: z
    .enum(["serving", "waiting", "failing", "stopped", "off"])
    .describe(
      "`stopped`: it is unpublished, but a proxy still has it. `off`: ingress is not enabled",
    ),
  certificate: certificateSchema.nullable(),
  problem,
  nextAttemptAt: time.nullable().describe("When the manager orders again after a failure"),
});
export interface PageView extends DataOf<typeof pageViewSchema> {}

export const ingressSchema = shape("Ingress", {
  settings: ingressSettingsSchema.nullable().describe("Null if it was never enabled"),
  proxies: z.array(proxySchema).describe("One for each node"),
  failover: failoverViewSchema.optional().describe("Absent without an address and a hook"),
  page: pageViewSchema.optional().describe("Absent unless the page is published"),
});
export interface IngressView extends DataOf<typeof ingressSchema> {}

export const domainSchema = shape("Domain", {
  domain: z.string(),
  path: z.string(),
  url: z.string(),
  job: z.string(),
  service: z.string(),
  port: count,
  ...routeSchema.omit({ domain: true, path: true, port: true }).shape,
  healthyTasks: count.describe("How many tasks get its requests"),
  state: z
    .enum(["serving", "waiting", "failing", "stopped", "off"])
    .describe(
      "`serving`: a task has answered a request. `waiting`: it may still come by itself. `failing`: it is known to be broken. `stopped`: its service is to run no task. `off`: ingress is not enabled",
    ),
  certificate: certificateSchema.nullable(),
  problem: problem.describe("Why it is not served, or why its certificate is not renewed"),
  nextAttemptAt: time.nullable().describe("When the manager orders again after a failure"),
  serverErrors: z
    .object({
      errors: count,
      unanswered: count.optional().describe("The errors that are requests without an answer"),
      requests: count,
      quietMs: count.describe("Since the last error"),
      isStale: z.literal(true).optional().describe("No proxy has seen the route work since then"),
    })
    .optional()
    .describe("Present while many of its recent requests get a 5xx or no answer"),
  sickTasks: z.array(sickTaskSchema).optional().describe("The tasks of its service that fail"),
  probeStatus: count
    .optional()
    .describe("Present while orch's probes get a 5xx from all its tasks"),
  failedProbe: count
    .optional()
    .describe("The last probe's status, from a steady failure until one passes. 0 is no answer"),
});
export interface DomainView extends DataOf<typeof domainSchema> {}

export const authorityRootSchema = shape("AuthorityRoot", { pem: z.string() });
export const certificatePutSchema = shape("CertificatePut", {
  ...writeSchema.shape,
  certificate: certificateSchema,
});

const nameParams = z.strictObject({ name: NAME_SCHEMA });
const pem = z.string().max(MAX_PEM_FILE_CHARACTERS);
/** The manager answers these routes, and never from stale data. */
const ASKED = {
  query: WRITE_QUERY,
  headers: ["orch-timeout"],
  faults: ["no-manager", "unreachable"],
} as const;

export const INGRESS_ROUTES = {
  getIngress: route({
    ...ASKED,
    path: "/v1/ingress",
    summary: "Returns the settings of the ingress, and the state of each node's proxy",
    answer: one(ingressSchema),
  }),
  putIngress: write({
    method: "PUT",
    path: "/v1/ingress",
    summary: "Enables, changes or disables the ingress; an ACME authority's terms count as agreed",
    query: WRITE_QUERY.extend({
      replace: flag
        .optional()
        .describe("Remove the optional settings that the body lacks; otherwise they stay"),
    }),
    body: ingressSettingsSchema,
  }),
  putFailover: write({
    method: "PUT",
    path: "/v1/ingress/failover",
    summary: "Sets the floating address and the hook; an address that is in use is refused",
    body: failoverSchema,
    faults: ["not-found", "conflict"],
  }),
  putPage: write({
    method: "PUT",
    path: "/v1/ingress/page",
    summary: "Publishes the page on a domain of the ingress; null takes it away",
    body: z.strictObject({ domain: publishedPageSchema.shape.domain.nullable() }),
    faults: ["conflict", "unreachable"],
  }),
  getAuthorityRoot: route({
    ...ASKED,
    path: "/v1/ingress/root",
    summary: "Returns the root certificate of the internal authority",
    answer: one(authorityRootSchema),
    faults: [...ASKED.faults, "not-found", "key-missing"],
  }),
  listDomains: route({
    ...ASKED,
    path: "/v1/domains",
    summary: "Lists all routes with their certificates and problems",
    answer: listOf(domainSchema),
  }),
  listCertificates: route({
    ...ASKED,
    path: "/v1/certificates",
    summary: "Lists all certificates without their keys",
    answer: listOf(certificateSchema),
  }),
  addCertificate: write({
    method: "POST",
    path: "/v1/certificates",
    summary: "Stores a user's certificate, in place of one with the same first name",
    body: z.strictObject({
      chain: pem.describe("In PEM: the certificate, followed by those of its issuers"),
      key: pem.describe("In PEM, without a passphrase"),
    }),
    answer: one(certificatePutSchema),
    faults: ["too-large", "key-missing", "unreachable"],
  }),
  deleteCertificate: write({
    method: "DELETE",
    path: "/v1/certificates/{name}",
    summary: "Removes a certificate that a user has added",
    params: nameParams,
    faults: ["not-found"],
  }),
  renewCertificate: route({
    ...ASKED,
    method: "POST",
    path: "/v1/certificates/{name}/renew",
    summary: "Has the manager order a domain's certificate now, and does not wait for it",
    params: nameParams,
    answer: one(writeSchema),
    faults: [...ASKED.faults, "not-found", "conflict"],
  }),
};
