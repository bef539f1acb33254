import { CANARY_PICK } from "./canary.ts";
import { countingRules } from "./counters.ts";
import { rateLimitRules, reserveRules } from "./limits.ts";
import { logRules, rateRules } from "./logging.ts";
import { earlyErrorRules, grpcRules, innerGrpcServer, IS_GRPC } from "./protocols.ts";
import { ANSWER_RULES, MAY_REUSE } from "./reuse.ts";
import { entryField, HAS_OPTIONS } from "./route-options.ts";
import { outagePage, outageRules, routeRules } from "./route-rules.ts";
import {
  ADDRESS_RULES,
  ifLogged,
  INNER_FOLDER,
  innerAddress,
  POOL,
  PORT_80_SHARE,
  type ProxySetup,
  WAIT_FOR_SMALL_BODY,
} from "./setup.ts";
import { stickyRules } from "./sticky.ts";

/* How HAProxy passes a request on to a task. */

const TO_TASKS = `use_backend %[var(txn.pool),map(pools.map)] unless ${HAS_OPTIONS}
      use_backend %[${entryField("pool")},map(pools.map)]
      default_backend no-pool`;

/** These rules end a frontend for visitors. A process that was replaced learns of no new task. */
export const TO_BACKEND: string = `acl hops stopping
      .if version_before(3.0)
        acl hops var(txn.line,none) -m str none
      .endif
      use_backend grpc-hop if hops ${IS_GRPC}
      use_backend only-hop if hops ${HAS_OPTIONS}
      use_backend plain-hop if hops
      ${TO_TASKS}`;

/**
 * If a task closes without an answer, HAProxy before 3.0 sends a 502 only for the first request of
 * an HTTP/1.1 connection. It tells all other clients to repeat the request. So it passes a request
 * that must run once to itself over a new connection. After a reload, the next process has that
 * socket. HAProxy's folder keeps other users away from it.
 */
export function hop(setup: ProxySetup): string {
  const address = innerAddress(setup, "hop");
  return `
    frontend hop
      bind unix@${INNER_FOLDER}/hop.sock mode 666
      maxconn ${Math.ceil(setup.maxConnections * (1 + PORT_80_SHARE))}
      ${ADDRESS_RULES}
      http-request set-var(txn.pool) ${POOL}
      http-request set-var(txn.client) req.hdr_ip(x-real-ip)
      http-request set-var(txn.scheme) req.fhdr(x-forwarded-proto)
      ${ifLogged(setup, logRules("https", "var(txn.client)"))}
      ${WAIT_FOR_SMALL_BODY}
      ${TO_TASKS}

    defaults hops from common
      option http-server-close
      http-reuse never
      # The other side logs the request, because it knows the task.
      http-request set-log-level silent
      http-after-response set-header connection close if { status 503 }

    backend plain-hop
      balance first
      retries 1
      option redispatch 1
      http-request set-dst var(txn.pool),field(1,:)
      http-request set-dst-port var(txn.pool),field(2,:)
      server hop ${address}
      # This process may have stopped, and a next one may be missing or lack that socket.
      server service 0.0.0.0:0

    # The service's address would lead around the rules of a route with options.
    backend only-hop
      server hop ${address}

    backend grpc-hop
      ${earlyErrorRules()}
      ${innerGrpcServer("hop", address)}
  `;
}

/**
 * The rules that the backends of all pools share. A request goes to the task with the fewest open
 * ones. If that one refuses the connection, the request has not been sent yet, and goes to another.
 */
export function poolRules(setup: ProxySetup): string {
  // A process that stops counts no servers, but still passes its last requests on to them.
  const noTask = `http-request return status 503 ${outagePage("The service has no healthy task.")} if { be_name,nbsrv eq 0 } !{ stopping }`;
  return `
    defaults pools from common
      balance leastconn
      retries 3
      option redispatch 1
      # The first request of a connection gets a new one to its task. The hop relies on that.
      http-reuse safe
      http-error status 503 ${outagePage("The service does not answer on its port.")}
      http-error status 502 ${outagePage("The service gave no valid answer. It may have executed the request.")}
      ${countingRules()}
      ${ANSWER_RULES}
      # The id of a client or of a load balancer stays, if it is a plain word.
      http-request set-var(txn.id) req.fhdr(x-request-id) if { req.fhdr(x-request-id) -m reg ^[A-Za-z0-9][A-Za-z0-9_.:=+/@|-]{0,199}$ }
      http-request set-var(txn.id) uuid unless { var(txn.id) -m found }
      http-request set-header x-request-id %[var(txn.id)]
      http-after-response set-header x-request-id %[var(txn.id)] if { status ge 500 }
      ${ifLogged(setup, rateRules("http-response", "{ status lt 500 }"))}
      ${reserveRules(setup)}
      http-request add-header connection close unless ${MAY_REUSE} || { req.fhdr(upgrade) -m found }
      http-request set-var(txn.line) uuid unless ${MAY_REUSE}
      ${noTask} !${HAS_OPTIONS}
      http-request allow unless ${HAS_OPTIONS}
      http-after-response allow unless ${HAS_OPTIONS}
      http-request set-var(txn.key) ${entryField("pool")}
      ${rateLimitRules(setup)}
      ${routeRules(setup)}
      ${outageRules()}
      ${noTask}
      ${CANARY_PICK}
      ${stickyRules()}
      ${grpcRules()}

    backend no-pool
  `;
}
