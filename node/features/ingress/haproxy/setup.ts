import type { IngressSettings } from "../../../../state/ingress/routes.ts";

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
}

export const HOST = "req.fhdr(host),field(1,:),rtrim(.),lower";
/** With a final slash, the route /api matches /api and /api/x, but not /apix. */
export const POOL = "var(txn.host),concat(,txn.path,/),map_beg(routes.map)";

export function innerAddress({ userId }: ProxySetup, name: string): string {
  return `unix@${userId === null ? INNER_FOLDER : ""}/${name}.sock`;
}

export function ifLogged({ hasAccessLog }: ProxySetup, rules: string): string {
  return hasAccessLog ? rules : "";
}

export function text(sentence: string): string {
  return `content-type text/plain string "${sentence}\\n"`;
}
