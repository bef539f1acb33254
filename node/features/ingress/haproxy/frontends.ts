import { logRules, rateRules } from "./logging.ts";
import { HAS_OPTIONS } from "./route-options.ts";
import { CERTIFICATE_LIST, HOST, ifLogged, POOL, type ProxySetup, text } from "./setup.ts";

/* How HAProxy receives a visitor, and finds the route. */

export const HEALTH_PATH = "/.well-known/orch/health";
const CHALLENGE_PATH = "/.well-known/acme-challenge/";

export function frontends(setup: ProxySetup): string {
  const { httpPort, httpsPort, loadBalancers, maxConnections } = setup;
  const proxyProtocol = `tcp-request connection expect-proxy layer4 if { src ${loadBalancers.join(" ")} }`;
  const common = `${loadBalancers.length === 0 ? "" : proxyProtocol}
      http-request set-var(txn.client) src
      http-request set-var(txn.host) ${HOST}
      http-request set-var(txn.path) path`;
  const health = `acl health var(txn.path) -m str ${HEALTH_PATH}
      http-request set-log-level silent if health
      http-request set-var(txn.until) str(until),map(node.map) if health
      http-request return status 200 ${text("This node serves.")} if health { str(health),map(node.map) -m str up } { date,sub(txn.until) -m int lt 0 }
      http-request return status 503 ${text("This node is not to get requests.")} if health`;
  const unknown = `http-request return status 404 ${text("No service has this address.")}`;
  const origin = `https://%[var(txn.host)]${httpsPort === 443 ? "" : `:${httpsPort}`}`;
  return `
    frontend http
      ${binds(setup, httpPort, "")}
      maxconn ${Math.ceil(maxConnections / 4)}
      ${ifLogged(setup, logRules("http", "src"))}
      ${common}
      ${health}
      ${ifLogged(setup, rateRules("http-request", ""))}
      ${unknown} unless { var(txn.host),map(domains.map) -m found }
      http-request return status 200 content-type text/plain lf-string "%[path,field(4,/)].%[str(thumbprint),map(node.map)]" if { path_reg ^${CHALLENGE_PATH.replace(".", "[.]")}[A-Za-z0-9_-]+$ }
      http-request return status 503 ${text("This domain has no certificate yet.")} if { var(txn.host),map(domains.map) -m str none }
      http-request redirect code 308 prefix ${origin}

    frontend https
      ${binds(setup, httpsPort, ` ssl crt-list ${CERTIFICATE_LIST} strict-sni alpn h2,http/1.1`)}
      maxconn ${maxConnections}
      ${ifLogged(setup, logRules("https", "src"))}
      ${common}
      ${health}
      # Tasks build links from the host, resolve dot segments, and drop what Connection names.
      acl crooked req.fhdr(host) -m reg :.*[^0-9]
      acl crooked path -m reg -i (/|%2f)([.]|%2e){2}(/|%2f|;|$)
      acl crooked req.hdr(connection) -m beg -i x-
      # Without this check, a host with a slash would choose the route of another path.
      http-request set-var(txn.pool) ${POOL} if !crooked { var(txn.host),map(domains.map) -m found }
      acl routed var(txn.pool) -m found
      ${ifLogged(setup, rateRules("http-request", "!routed"))}
      http-request deny deny_status 400 if !routed crooked
      ${unknown} unless routed
      # CGI and its heirs read an underscore in a name as a dash.
      http-request del-header ^(x.forwarded|forwarded$|x.(real|client).ip$) -m reg
      http-request add-header x-forwarded-for %[var(txn.client)]
      http-request add-header x-real-ip %[var(txn.client)]
      http-request add-header x-forwarded-proto https
      http-request add-header x-forwarded-port ${httpsPort}
      http-request add-header x-forwarded-host %[req.fhdr(host)]
      # The maps of a process that was replaced no longer change.
      use_backend hop if { stopping }
      .if version_atleast(3.0)
        use_backend options if ${HAS_OPTIONS}
        default_backend tasks
      .else
        default_backend hop
      .endif
  `;
}

function binds({ addresses }: ProxySetup, port: number, options: string): string {
  const places = addresses.map((address) =>
    address.includes(":") ? `[${address}]:${port} v6only` : `${address}:${port}`,
  );
  return places.map((place) => `bind ${place}${options}`).join("\n      ");
}
