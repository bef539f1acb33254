import { MAX_HEADER_BYTES } from "../../../../state/schemas/ingress/ingress.ts";
import { hop, poolRules } from "./backends.ts";
import { TABLE_SECTION } from "./counters.ts";
import { frontends } from "./frontends.ts";
import { VISITORS_SECTION } from "./limits.ts";
import { LOG_SOCKET, logSections } from "./logging.ts";
import { pageSection } from "./page.ts";
import { REPEATS_SECTION } from "./reuse.ts";
import { userlistSections } from "./route-rules.ts";
import { POOLS_FILE } from "./servers.ts";
import { ifLogged, INNER_FOLDER, innerAddress, type ProxySetup, text } from "./setup.ts";
import { hookSection } from "./hooks.ts";

/*
 * The configuration of HAProxy. It has no domain, path or task: these are in maps (maps.ts) and
 * servers (servers.ts), which change through the socket. See decisions 0089, 0098 and 0114.
 */

export const SOCKET_NAME = "admin.sock";
/** A client's connection can need an inner one too. Port 80 has the rest. */
export const SLOTS_PER_CONNECTION = 2.5;
/** The part of each buffer that stays free for the headers of a route, and for HAProxy's own. */
const REWRITE_BYTES = MAX_HEADER_BYTES + 1_216;

/** `mark` identifies the setup in a running process. */
export function configText(setup: ProxySetup, mark: string): string {
  const parts = [
    globals(setup, mark),
    frontends(setup),
    userlistSections(setup),
    TABLE_SECTION,
    REPEATS_SECTION,
    VISITORS_SECTION,
    ifLogged(setup, logSections(innerAddress(setup, LOG_SOCKET))),
    pageSection(setup),
    hookSection(setup),
    // Each of these two changes the defaults of the sections after it.
    hop(setup),
    poolRules(setup),
  ];
  return parts.join("").replaceAll(/^ {4}/gm, "").trimEnd().concat("\n");
}

function globals({ userId, maxConnections, backends }: ProxySetup, mark: string): string {
  return `
    # orch writes this file anew whenever it starts HAProxy. ${POOLS_FILE} has ${backends} more backends.
    global
      description ${mark}
      ${userId === null ? "" : `uid ${userId}\n      gid ${userId}\n      chroot ${INNER_FOLDER}`}
      maxconn ${Math.ceil(maxConnections * SLOTS_PER_CONNECTION)}
      # Otherwise it would share a port with another HAProxy without an error.
      noreuseport
      hard-stop-after 1h
      # These leave room for 1,000 headers with 30 kB, and for those that are added here.
      tune.bufsize ${35_840 + REWRITE_BYTES}
      tune.maxrewrite ${REWRITE_BYTES}
      tune.http.maxhdr 1024
      stats socket unix@${SOCKET_NAME} mode 600 level admin expose-fd listeners
      stats timeout 1d
      ssl-default-bind-options ssl-min-ver TLSv1.2
      ssl-default-bind-ciphers ECDHE+AESGCM:ECDHE+CHACHA20

    defaults common
      mode http
      option idle-close-on-response
      option abortonclose
      # Otherwise a connection with HTTP/2 would stay open for as long as that of its client.
      max-session-srv-conns 0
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

    # HAProxy warns if sections inherit the same defaults by name and by position.
    defaults others from common
  `;
}
