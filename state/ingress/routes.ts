import type { Job } from "../jobs/job.ts";
import type { DataOf } from "../schemas/data-of.ts";
import type {
  dnsSchema,
  failoverSchema,
  ingressSettingsSchema,
  routeSchema,
} from "../schemas/ingress/ingress.ts";
import { byService, type JobIndex } from "../jobs/service-index.ts";

export interface Route extends DataOf<typeof routeSchema> {}
export interface IngressSettings extends DataOf<typeof ingressSettingsSchema> {}
export interface DnsSettings extends DataOf<typeof dnsSchema> {}
export interface Failover extends DataOf<typeof failoverSchema> {}

/** What one node's proxy takes. HAProxy's buffer of 36 KiB leaves this much room for headers. */
export const PROXY_LIMITS = { connections: 20_000, headersKb: 30 } as const;

/** A proxy adds it to the answer to a challenge. It has the scheme of the visitor. */
export const SCHEME_HEADER = "orch-scheme";

/** What a task speaks to the proxy. `grpc` is HTTP/2 without TLS, and `grpcs` with it. */
export const PROTOCOLS = ["http", "https", "grpc", "grpcs"] as const;
export type Protocol = (typeof PROTOCOLS)[number];

export function protocolOf({ protocol }: Pick<Route, "protocol">): Protocol {
  return protocol ?? "http";
}

/** Identifies a route, such as `shop.example.com/api`. Only one running service can have it. */
export function routeKey({ domain, path }: Pick<Route, "domain" | "path">): string {
  return domain + path;
}

/** A route as users write it: `shop.example.com` or `shop.example.com/api`. */
export function routeName({ domain, path }: Pick<Route, "domain" | "path">): string {
  return path === "/" ? domain : domain + path;
}

/** Whether only some visitors may use a route. */
export function isGuarded({ password, allow }: Route): boolean {
  return password !== undefined || allow !== undefined;
}

/** An index of jobs, by `routeKey`. Stopped services count too. */
export const routesOfJob: JobIndex = byService(({ routes = [] }) => routes.map(routeKey));

/** The domains of these jobs, sorted. Those of stopped services keep their certificates. */
export function domainsOf(
  jobs: Iterable<Job>,
  isWanted: (route: Route) => boolean = () => true,
): readonly string[] {
  const domains = new Set<string>();
  for (const { spec } of jobs)
    for (const { routes = [] } of spec.services)
      for (const route of routes) if (isWanted(route)) domains.add(route.domain);
  return [...domains].toSorted();
}

/** The domains that need a certificate, because not all their routes have plain HTTP. */
export function certifiedDomainsOf(jobs: Iterable<Job>): readonly string[] {
  return domainsOf(jobs, ({ hasPlainHttp }) => hasPlainHttp !== true);
}

/** How a domain is validated by the DNS challenge. Null if it is not. */
export function dnsFor(settings: IngressSettings | null, domain: string): DnsSettings | null {
  const dns = settings?.authority.kind === "acme" ? settings.authority.dns : undefined;
  if (dns === undefined) return null;
  const isInZone = dns.zones.some((zone) => `.${domain}`.endsWith(`.${zone}`));
  return isInZone || dns.zones.length === 0 ? dns : null;
}

/** The address of a route for a browser. */
export function routeUrl(
  { domain, path, hasPlainHttp }: Pick<Route, "domain" | "path" | "hasPlainHttp">,
  settings: IngressSettings | null,
): string {
  const [scheme, usual, port = usual] = hasPlainHttp
    ? ["http", 80, settings?.httpPort]
    : ["https", 443, settings?.httpsPort];
  return `${scheme}://${domain}${port === usual ? "" : `:${port}`}${path === "/" ? "" : path}`;
}
