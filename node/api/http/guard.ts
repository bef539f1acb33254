import { createHash, timingSafeEqual } from "node:crypto";
import { fault } from "../../../lib/errors.ts";
import type { Fault } from "../../../lib/errors.ts";
import { isLoopbackHost } from "../../../lib/net/loopback.ts";

/**
 * Protects the API's TCP listener: a request must come from this machine, name a loopback host, and
 * carry the admin token unless its route is open to everyone.
 */

/**
 * Returns the host in a Host header such as "localhost:7401" or "[::1]:7401", or null if the header
 * is malformed.
 */
function hostOf(header: string): string | null {
  const match = /^(\[[0-9a-fA-F:.]+\]|[A-Za-z0-9._-]+)(?::\d{1,5})?$/.exec(header);
  return match?.[1] ?? null;
}

/**
 * Refuses requests that a browser sends for a web page of another site. Such a page can make its
 * own host name resolve to 127.0.0.1, but the browser still sends that name as Host and Origin.
 */
export function checkOrigin(host: string | undefined, origin: string | undefined): Fault | null {
  const named = host === undefined ? null : hostOf(host);
  if (named === null || !isLoopbackHost(named)) {
    return foreign(`The Host header "${shown(host)}" is not a loopback address`);
  }
  if (origin === undefined) return null;
  const from = /^https?:\/\/(.+)$/.exec(origin)?.[1];
  const fromHost = from === undefined ? null : hostOf(from);
  if (fromHost === null || !isLoopbackHost(fromHost)) {
    return foreign(`The web page "${shown(origin)}" may not call this API`);
  }
  return null;
}

function foreign(message: string): Fault {
  return fault(
    "forbidden",
    message,
    "Call the API as localhost, 127.0.0.1 or [::1]. From another machine, use ssh or --api-tls.",
  );
}

function shown(header: string | undefined): string {
  return (header ?? "").slice(0, 100);
}

/**
 * Returns a function that checks an Authorization header. That function returns null if the token
 * is right, and otherwise the fault to answer with. It compares digests in constant time, so that
 * its duration reveals nothing about the token.
 */
export function tokenCheck(
  token: string,
  tokenFile: string,
  socketPath: string,
): (authorization: string | undefined) => Fault | null {
  const digest = digestOf(token);
  return (authorization) => {
    const sent = /^Bearer +(\S+) *$/i.exec(authorization ?? "")?.[1];
    if (sent !== undefined && timingSafeEqual(digestOf(sent), digest)) return null;
    return fault(
      "unauthorized",
      sent === undefined
        ? "The API requires a token at this address"
        : "The token is not the admin token of this node",
      `Run \`orch\` with \`--token-file ${tokenFile}\`, or with the token in ORCH_TOKEN. Other programs send "Authorization: Bearer <token>". The unix socket ${socketPath} needs no token.`,
      { tokenFile, socketPath },
    );
  };
}

function digestOf(token: string): Buffer {
  return createHash("sha256").update(token).digest();
}
