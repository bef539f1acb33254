import type { IngressSettings } from "../../../../state/ingress/routes.ts";
import type { Guards } from "../guards/offer.ts";

/* What the parts of HAProxy's configuration share. */

export const CERTIFICATE_LIST = "certificates.list";
/** Has the sockets over which HAProxy calls itself. They believe the headers of their callers. */
export const INNER_FOLDER = "inner";

/** What the configuration depends on. If any of it changes, HAProxy is reloaded. */
export interface ProxySetup extends Pick<
  IngressSettings,
  "httpPort" | "httpsPort" | "loadBalancers"
> {
  /** The IP addresses on which it listens. */
  readonly addresses: readonly string[];
  /** The id of the user and group that handle the traffic. Null keeps those of the node. */
  readonly userId: number | null;
  readonly maxConnections: number;
  readonly hasAccessLog: boolean;
  readonly reusesConnections?: boolean;
  /** How many backends there are for pools. */
  readonly backends: number;
  /** The response headers that routes set, besides the usual ones. */
  readonly headerNames?: readonly string[];
  /** The secrets that have logins with bcrypt. */
  readonly userlists?: Guards["secrets"];
  readonly trustedProxies: readonly string[];
  readonly pageDomain?: string | undefined;
}

/** The port for HTTP takes this part of `maxConnections`, so a flood there spares HTTPS. */
export const PORT_80_SHARE = 0.5;

/** With a final slash, the route /api matches /api and /api/x, but not /apix. */
export const ROUTE_KEY = "var(txn.domain),concat(,txn.path,/)";
export const POOL: string = `${ROUTE_KEY},map_beg(routes.map)`;

/**
 * Sets `txn.host`, `txn.path` and `txn.domain`, which is the host or its wildcard. A domain that a
 * service has never goes to the wildcard, even if that service is stopped or lacks the path. A new
 * route can arrive before its domain, so that counts too.
 */
export const ADDRESS_RULES: string = `http-request set-var(txn.host) req.fhdr(host),field(1,:),rtrim(.),lower
      http-request set-var(txn.path) path
      http-request set-var(txn.domain) var(txn.host)
      http-request set-var(txn.domain) var(txn.host),regsub(^[a-z0-9_-]+[.],*.) unless { var(txn.host),map(domains.map) -m found } || { ${POOL} -m found }`;

/**
 * A small body goes with its headers. HAProxy 2.6 drops the client if it cannot write a body, and
 * curl 7.88 loses an answer by HTTP/2 that overtakes its upload.
 */
export const WAIT_FOR_SMALL_BODY =
  "http-request wait-for-body time 1h if { req.hdr_val(content-length) 1:16000 }";

export function innerAddress({ userId }: ProxySetup, name: string): string {
  return `unix@${userId === null ? INNER_FOLDER : ""}/${name}.sock`;
}

export function ifLogged({ hasAccessLog }: ProxySetup, rules: string): string {
  return hasAccessLog ? rules : "";
}

export function text(sentence: string): string {
  return `content-type text/plain string "${sentence}\\n"`;
}
