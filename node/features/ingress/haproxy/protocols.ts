import { hasOption } from "./route-options.ts";

/* What gRPC needs besides the options of its servers. See decision 0115. */

/** For a frontend. It is true for `grpcs` too. */
export const IS_GRPC = "{ var(txn.pool) -m sub ,protocol=grpc }";

/** While the tasks differ in their protocols, nobody knows yet which one gets a request. */
export function grpcRules(): string {
  const isMixed = hasOption("mixed");
  return `# Servers of gRPC want an authority, and some want the scheme of their own connection.
      http-request set-uri http://%[req.fhdr(host)]%[pathq] if ${hasOption("protocol=grpc")} !${isMixed}
      http-request set-uri https://%[req.fhdr(host)]%[pathq] if ${hasOption("protocol=grpcs")} !${isMixed}
      .if version_before(3.0)
        # See innerGrpcServer. HTTP/1.1 has no trailers after a body with a length. And only the
        # length 0 says that an answer ends with its headers, as an early error of gRPC must.
        acl grpc srv_name,field(3,:) -m beg grpc
        http-response del-header content-length if grpc { res.fhdr(content-type) -m beg application/grpc }
        http-response set-header content-length 0 if grpc { res.fhdr(grpc-status) -m found }
      .endif`;
}

/**
 * A server over which HAProxy passes a call of gRPC to itself. Before 3.0, only HTTP/1.1 keeps a
 * client from repeating the call (decision 0098). From 3.0 on, only HTTP/2 keeps all trailers.
 */
export function innerGrpcServer(name: string, address: string): string {
  return `.if version_atleast(3.0)
        server ${name} ${address} proto h2 max-reuse 0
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
