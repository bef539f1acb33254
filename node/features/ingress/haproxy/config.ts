import type { IngressSettings } from "../../../../state/ingress/routes.ts";
import { countingRules, TABLE_SECTION } from "./counters.ts";
import { LOG_SOCKET, logRules, logSections, rateRules } from "./logging.ts";

/*
 * The configuration of HAProxy. It has no domain, path or task: these are in maps (maps.ts), which
 * change through the socket. See decisions 0089 and 0098.
 */

export const SOCKET_NAME = "admin.sock";
export const CERTIFICATE_LIST = "certificates.list";
/** Has the sockets over which HAProxy calls itself. They believe the headers of their callers. */
export const INNER_FOLDER = "inner";
/** A client's connection can need an inner one too. Port 80 and second attempts share the rest. */
export const SLOTS_PER_CONNECTION = 2.5;
export const HEALTH_PATH = "/.well-known/orch/health";
const CHALLENGE_PATH = "/.well-known/acme-challenge/";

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

/** `mark` identifies the setup in a running process. */
export function configText(setup: ProxySetup, mark: string): string {
  const parts = [
    globals(setup, mark),
    frontends(setup),
    hop(setup),
    backends(setup),
    TABLE_SECTION,
    ifLogged(setup, logSections(innerAddress(setup, LOG_SOCKET))),
  ];
  return parts.join("").replaceAll(/^ {4}/gm, "").trimEnd().concat("\n");
}

function globals({ userId, maxConnections }: ProxySetup, mark: string): string {
  return `
    # orch writes this file anew whenever it starts HAProxy.
    global
      description ${mark}
      ${userId === null ? "" : `uid ${userId}\n      gid ${userId}\n      chroot ${INNER_FOLDER}`}
      maxconn ${Math.ceil(maxConnections * SLOTS_PER_CONNECTION)}
      # Otherwise it would share a port with another HAProxy without an error.
      noreuseport
      hard-stop-after 1h
      # These leave room for 1,000 headers with 30 kB, and for those that are added here.
      tune.bufsize 36864
      tune.http.maxhdr 1024
      stats socket unix@${SOCKET_NAME} mode 600 level admin expose-fd listeners
      stats timeout 1d
      ssl-default-bind-options ssl-min-ver TLSv1.2
      ssl-default-bind-ciphers ECDHE+AESGCM:ECDHE+CHACHA20

    defaults
      mode http
      option idle-close-on-response
      option abortonclose
      # A task may close a used connection just when a request is sent. Nobody could then tell
      # whether it was executed, so each request gets a new connection.
      option http-server-close
      http-reuse never
      # A peer whose machine has died must not hold a connection until the long timeouts below.
      option tcpka
      clitcpka-idle 120s
      srvtcpka-idle 10s
      srvtcpka-intvl 5s
      srvtcpka-cnt 3
      timeout connect 2s
      timeout http-request 30s
      timeout http-keep-alive 90s
      timeout client 1h
      timeout server 1h
      timeout tunnel 24h
      timeout client-fin 30s
      http-error status 503 ${text("The service does not answer on its port.")}
      http-error status 502 ${text("The service gave no valid answer. It may have executed the request.")}
  `;
}

const HOST = "req.fhdr(host),field(1,:),rtrim(.),lower";
/** With a final slash, the route /api matches /api and /api/x, but not /apix. */
const POOL = "var(txn.host),concat(,txn.path,/),map_beg(routes.map)";

function frontends(setup: ProxySetup): string {
  const { httpPort, httpsPort, loadBalancers, maxConnections } = setup;
  const proxyProtocol = `tcp-request connection expect-proxy layer4 if { src ${loadBalancers.join(" ")} }`;
  const common = `${loadBalancers.length === 0 ? "" : proxyProtocol}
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
      http-request add-header x-forwarded-for %[src]
      http-request add-header x-real-ip %[src]
      http-request add-header x-forwarded-proto https
      http-request add-header x-forwarded-port ${httpsPort}
      http-request add-header x-forwarded-host %[req.fhdr(host)]
      # The maps of a process that was replaced no longer change.
      use_backend hop if { stopping }
      .if version_atleast(3.0)
        default_backend tasks
      .else
        default_backend hop
      .endif
  `;
}

/**
 * If a task closes without an answer, HAProxy before 3.0 sends a 502 only for the first request of
 * an HTTP/1.1 connection. It tells all other clients to repeat the request. So it passes each
 * request to itself over a new connection. After a reload, the next process has that socket.
 */
function hop(setup: ProxySetup): string {
  // HAProxy 2.6 drops the client if it cannot write a body. So a small one goes with its headers.
  const gather = "http-request wait-for-body time 1h if { req.hdr_val(content-length) 1:16000 }";
  return `
    backend hop
      # The other side logs the request, because it knows the task.
      http-request set-log-level silent
      ${gather}
      balance first
      retries 1
      option redispatch 1
      ${destination("txn.pool")}
      server hop ${innerAddress(setup, "hop")}
      # This process may have stopped, and a next one may be missing or lack that socket.
      server service 0.0.0.0:0

    ${innerFrontend("hop")}
      maxconn ${setup.maxConnections}
      http-request set-var(txn.client) req.fhdr(x-real-ip)
      ${ifLogged(setup, logRules("https", "var(txn.client)"))}
      ${gather}
      default_backend tasks
  `;
}

/**
 * A request goes to a random task. If that one refuses the connection, the request has not been
 * sent yet, and the server `again` tries the service's address, at which the kernel picks a task.
 */
function backends(setup: ProxySetup): string {
  return `
    backend tasks
      balance first
      retries 1
      option redispatch 1
      ${countingRules()}
      # The id of a client or of a load balancer stays, if it is a plain word.
      http-request set-var(txn.id) req.fhdr(x-request-id) if { req.fhdr(x-request-id) -m reg ^[A-Za-z0-9][A-Za-z0-9_.:=+/@|-]{0,199}$ }
      http-request set-var(txn.id) uuid unless { var(txn.id) -m found }
      http-request set-header x-request-id %[var(txn.id)]
      http-after-response set-header x-request-id %[var(txn.id)] if { status ge 500 }
      ${ifLogged(setup, rateRules("http-response", "{ status lt 500 }"))}
      http-request set-var(txn.count) var(txn.pool),map(targets.map,0)
      http-request return status 503 ${text("The service has no healthy task.")} if { var(txn.count) -m str 0 }
      http-request set-var(txn.pick) rand,mod(txn.count)
      http-request set-var(txn.target) var(txn.pool),concat(/,txn.pick),map(targets.map)
      # The list may have become shorter since its length was read.
      http-request set-var(txn.target) var(txn.pool),concat(/0),map(targets.map) unless { var(txn.target) -m found }
      ${ifLogged(setup, "http-request set-var(txn.task) var(txn.target),map(names.map)")}
      ${destination("txn.target")}
      server task 0.0.0.0:0
      server again ${innerAddress(setup, "again")}

    ${innerFrontend("again")}
      default_backend kernel

    backend kernel
      retries 3
      http-request deny deny_status 503 unless { var(txn.pool) -m found }
      ${destination("txn.pool")}
      server service 0.0.0.0:0
  `;
}

/** HAProxy's folder keeps other users away. HAProxy itself gets past it by its chroot. */
function innerFrontend(name: string): string {
  return `frontend ${name}
      bind unix@${INNER_FOLDER}/${name}.sock mode 666
      http-request set-var(txn.host) ${HOST}
      http-request set-var(txn.path) path
      http-request set-var(txn.pool) ${POOL}`;
}

function innerAddress({ userId }: ProxySetup, name: string): string {
  return `unix@${userId === null ? INNER_FOLDER : ""}/${name}.sock`;
}

function ifLogged({ hasAccessLog }: ProxySetup, rules: string): string {
  return hasAccessLog ? rules : "";
}

function destination(variable: string): string {
  return `http-request set-dst var(${variable}),field(1,:)
      http-request set-dst-port var(${variable}),field(2,:)`;
}

function binds({ addresses }: ProxySetup, port: number, options: string): string {
  const places = addresses.map((address) =>
    address.includes(":") ? `[${address}]:${port} v6only` : `${address}:${port}`,
  );
  return places.map((place) => `bind ${place}${options}`).join("\n      ");
}

function text(sentence: string): string {
  return `content-type text/plain string "${sentence}\\n"`;
}
