import {
  type Protocol,
  protocolOf,
  PROTOCOLS,
  type Route,
} from "../../../../state/ingress/routes.ts";
import type { EndpointRow } from "../../../../state/overlay/rows.ts";
import { routeAt, targetOf } from "../../../../state/ingress/route-at.ts";
import { hasOption } from "./route-options.ts";

/* How HAProxy speaks TLS or HTTP/2 to a task. See decision 0115. */

/** Tasks have self-signed certificates, and the overlay has already proved who they are. */
const TLS = "ssl verify none sni var(txn.host)";
/** Each call gets its own connection, like any other request. */
const HTTP2 = "proto h2 max-reuse 0";
const SERVER_OPTIONS: Readonly<Record<Protocol, string>> = {
  http: "",
  https: `${TLS} alpn http/1.1`,
  grpc: HTTP2,
  grpcs: `${TLS} alpn h2 ${HTTP2}`,
};

/** For a frontend. It is true for `grpcs` too. */
export const IS_GRPC = "{ var(txn.pool) -m sub ,protocol=grpc }";

/** The entries of `targets` for the tasks that do not speak their route's protocol. */
export function protocolEntries(
  route: Route,
  tasks: readonly EndpointRow[],
): readonly (readonly [string, string])[] {
  const wanted = protocolOf(route);
  return tasks
    .filter(({ routeProtocols }) => routeProtocols !== undefined)
    .map((row) => [`${targetOf(row, route)}/${wanted}`, protocolOf(routeAt(row, route))] as const)
    .filter(([, own]) => own !== wanted);
}

const IS_MIXED = hasOption("mixed", "txn.entry");

/** Tells a second attempt which task to avoid. The frontends remove a client's own such header. */
export const NAME_FIRST_TASK: string = `http-request set-header x-forwarded-task %[var(txn.target)] if ${IS_MIXED}`;

/**
 * For a second attempt, replaces `txn.target` by another task than the first. At the service's
 * address, nobody could tell which protocol the task speaks.
 */
export function otherTaskRules(): string {
  const take = `http-request set-var(txn.target) var(txn.pool),concat(/,txn.pick),map(targets.map) if ${IS_MIXED}`;
  return `http-request set-var(txn.first) req.fhdr(x-forwarded-task)
      http-request set-var(txn.count) var(txn.pool),map(targets.map,0) if ${IS_MIXED}
      http-request set-var(txn.pick) rand,mod(txn.count) if ${IS_MIXED}
      ${take}
      http-request set-var(txn.pick) var(txn.pick),add(1),mod(txn.count) if { var(txn.target),strcmp(txn.first) -m int 0 }
      ${take}
      # A first attempt with gRPC has put the host into the URI.
      http-request set-uri %[pathq] if ${IS_MIXED}`;
}

/**
 * The rules and servers that call a task in its protocol. They need `splitEntry`. The servers have
 * no weight, so that a second attempt never goes to one of another protocol.
 */
export function protocolServers(): string {
  const wanted = PROTOCOLS.filter((name) => name !== "http").map(
    (name) =>
      `http-request set-var(txn.protocol) str(${name}) if ${hasOption(`protocol=${name}`, "txn.entry")}`,
  );
  const servers = PROTOCOLS.map(
    (name) => `server ${name} 0.0.0.0:0 weight 0 ${SERVER_OPTIONS[name]}`,
  );
  return `http-request set-var(txn.protocol) str(http)
      ${wanted.join("\n      ")}
      http-request set-var(txn.protocol) var(txn.target),concat(/,txn.protocol),map(targets.map)
      # Servers of gRPC want an authority, and some want the scheme of their own connection.
      http-request set-uri http://%[req.fhdr(host)]%[pathq] if { var(txn.protocol) -m str grpc }
      http-request set-uri https://%[req.fhdr(host)]%[pathq] if { var(txn.protocol) -m str grpcs }
      .if version_before(3.0)
        # See innerGrpcServer. HTTP/1.1 has no trailers after a body with a length. And only the
        # length 0 says that an answer ends with its headers, as an early error of gRPC must.
        acl grpc var(txn.protocol) -m beg grpc
        http-response del-header content-length if grpc { res.fhdr(content-type) -m beg application/grpc }
        http-response set-header content-length 0 if grpc { res.fhdr(grpc-status) -m found }
      .endif
      use-server %[var(txn.protocol)] if TRUE
      ${servers.join("\n      ")}`;
}

/**
 * A server over which HAProxy passes a call of gRPC to itself. Before 3.0, only HTTP/1.1 keeps a
 * client from repeating the call (decision 0098). From 3.0 on, only HTTP/2 keeps all trailers.
 */
export function innerGrpcServer(name: string, address: string): string {
  return `.if version_atleast(3.0)
        server ${name} ${address} ${HTTP2}
      .else
        server ${name} ${address}
      .endif`;
}

/**
 * HAProxy 2.6 skips its rules for an answer if the task also ends the client's stream. An early
 * error then lacks its length 0. So the outer side of the hop answers with that error itself.
 */
export function earlyErrorRules(): string {
  const names = ["content-type", "grpc-status", "grpc-message", "grpc-status-details-bin"];
  const copies = names.flatMap((name, at) => [
    `http-response set-var(txn.error${at}) res.fhdr(${name}) if early`,
    `http-after-response set-header ${name} %[var(txn.error${at})] if { var(txn.error${at}) -m found }`,
  ]);
  return `.if version_before(3.0)
        acl early res.fhdr(grpc-status) -m found
        http-response allow if { res.fhdr(content-length) -m found }
        ${copies.join("\n        ")}
        http-response return status 200 if early
      .endif`;
}
