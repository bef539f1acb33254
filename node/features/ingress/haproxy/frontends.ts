import { SCHEME_HEADER } from "../../../../state/ingress/routes.ts";
import { TO_BACKEND } from "./backends.ts";
import { logRules, rateRules } from "./logging.ts";
import { DECLARED_KEY, NO_CERTIFICATE, STAND_IN } from "./maps.ts";
import { pageRoute, toPage } from "./page.ts";
import { reuseRules } from "./reuse.ts";
import { hasOption } from "./route-options.ts";
import {
  ADDRESS_RULES,
  CERTIFICATE_LIST,
  ifLogged,
  POOL,
  PORT_80_SHARE,
  type ProxySetup,
  text,
  WAIT_FOR_SMALL_BODY,
} from "./setup.ts";
import { visitorRules } from "./visitor.ts";
import { HOOK_ROUTE, TO_HOOK } from "./hooks.ts";

/* How HAProxy receives a visitor, and finds the route. */

export const HEALTH_PATH = "/.well-known/orch/health";
const CHALLENGE = "^/[.]well-known/acme-challenge/[A-Za-z0-9_-]+$";

/** Answers requests without a route. A 404 would make search engines forget a stopped service. */
function unrouted(condition: string): string {
  const isDeclared = `{ str(${DECLARED_KEY}),concat(,txn.domain),concat(,txn.path,/),map_beg(node.map) -m found }`;
  return `http-request return status 503 ${text("The service is stopped.")} if ${condition} known ${isDeclared}
      http-request return status 404 ${text("No service has this address.")} if ${condition}`;
}

export function frontends(setup: ProxySetup): string {
  const { httpPort, httpsPort, maxConnections, trustedProxies } = setup;
  return `
    frontend http
      ${binds(setup, httpPort, "")}
      maxconn ${Math.ceil(maxConnections * PORT_80_SHARE)}
      ${receive(setup, "http", httpPort)}
      ${requireHttps(setup)}
      ${passOn(setup)}

    frontend https
      ${binds(setup, httpsPort, ` ssl crt-list ${CERTIFICATE_LIST} strict-sni alpn h2,http/1.1`)}
      maxconn ${maxConnections}
      ${receive(setup, "https", httpsPort)}
      ${trustedProxies.length === 0 ? "" : requireHttps(setup)}
      ${passOn(setup)}
  `;
}

/** Answers the health check, and sets `txn.pool` if a route fits. */
function receive(setup: ProxySetup, scheme: "http" | "https", port: number): string {
  return `${ifLogged(setup, logRules(scheme, "src"))}
      ${visitorRules(setup, scheme, port)}
      # The route is found after the wait, because it may get a guard meanwhile.
      ${WAIT_FOR_SMALL_BODY}
      ${ADDRESS_RULES}
      acl health var(txn.path) -m str ${HEALTH_PATH}
      http-request set-log-level silent if health
      http-request set-var(txn.until) str(until),map(node.map) if health
      http-request return status 200 ${text("This node serves.")} if health { str(health),map(node.map) -m str up } { date,sub(txn.until) -m int lt 0 }
      http-request return status 503 ${text("This node is not to get requests.")} if health
      acl known var(txn.domain),map(domains.map) -m found
      acl challenge var(txn.path) -m reg ${CHALLENGE}
      # Tasks build links from the host, resolve dot segments, and drop what Connection names.
      acl crooked req.fhdr(host) -m reg ^[*]|:.*[^0-9]
      acl crooked path -m reg -i (/|%2f)([.]|%2e){2}(/|%2f|;|$)
      acl crooked req.hdr(connection) -m beg -i x-
      # Without this check, a host with a slash would choose the route of another path.
      http-request set-var(txn.pool) ${POOL} if !crooked !challenge known
      ${pageRoute(setup)}
      ${HOOK_ROUTE}
      acl routed var(txn.pool) -m found`;
}

/** Answers a visitor who has used plain HTTP, unless the route allows that. */
function requireHttps(setup: ProxySetup): string {
  const { httpsPort, trustedProxies } = setup;
  const redirect = "http-request redirect code 308 prefix https://%[var(txn.host)]";
  return `http-request set-var(txn.insecure) bool(1) if { var(txn.scheme) -m str http } !challenge !crooked known !${hasOption("plain_http")}
      acl insecure var(txn.insecure) -m found
      ${ifLogged(setup, rateRules("http-request", "insecure"))}
      # A trusted proxy has its own certificate, and its own port.
      ${trustedProxies.length === 0 ? "" : `${redirect} if insecure trusted relayed`}
      acl uncertified var(txn.domain),map(domains.map) -m str ${NO_CERTIFICATE} ${STAND_IN}
      http-request return status 503 ${text("This domain has no certificate yet.")} if insecure uncertified routed
      ${unrouted("insecure uncertified")}
      ${redirect}${httpsPort === 443 ? "" : `:${httpsPort}`} if insecure`;
}

/** Answers challenges, refuses other requests without a route, and sends the rest on. */
function passOn(setup: ProxySetup): string {
  return `${ifLogged(setup, rateRules("http-request", "!routed"))}
      http-request return status 200 content-type text/plain lf-string "%[path,field(4,/)].%[str(thumbprint),map(node.map)]" hdr ${SCHEME_HEADER} %[var(txn.scheme)] if !routed challenge known
      http-request deny deny_status 400 if !routed crooked
      ${unrouted("!routed")}
      # CGI and its heirs read an underscore in a name as a dash.
      http-request del-header ^(x.forwarded|forwarded$|x.(real|client).ip$) -m reg
      http-request add-header x-forwarded-for %[var(txn.client)]
      http-request add-header x-real-ip %[var(txn.client)]
      http-request add-header x-forwarded-proto %[var(txn.scheme)]
      http-request add-header x-forwarded-port %[var(txn.port)]
      http-request add-header x-forwarded-host %[req.fhdr(host)]
      ${reuseRules(setup)}
      ${TO_HOOK}
      ${toPage(setup)}
      ${TO_BACKEND}`;
}

function binds({ addresses }: ProxySetup, port: number, options: string): string {
  const places = addresses.map((address) =>
    address.includes(":") ? `[${address}]:${port} v6only` : `${address}:${port}`,
  );
  return places.map((place) => `bind ${place}${options}`).join("\n      ");
}
