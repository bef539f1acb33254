import type { FastifyInstance } from "fastify";
import { assert } from "../../lib/assert.ts";
import { codeOf, fault, messageOf, OrchError } from "../../lib/errors.ts";
import { isLoopbackHost } from "../../lib/net/loopback.ts";

/** Throws OrchError `invalid` unless `host` is a loopback host. */
export function refuseForeign(host: string): void {
  if (isLoopbackHost(host)) return;
  throw new OrchError(
    fault(
      "invalid",
      `The API cannot listen on ${host} without TLS`,
      "Use --api 127.0.0.1:7401. For other machines, add --api-tls 0.0.0.0:7443, or use ssh.",
      { host },
    ),
  );
}

/** Listens on a loopback address, and returns its URL. Throws OrchError if that is impossible. */
export async function listenOnTcp(
  app: FastifyInstance,
  { host, port }: { readonly host: string; readonly port: number },
): Promise<string> {
  // Replace localhost with one address. Fastify would listen on two, and port 0 would give them
  // different ports.
  const address =
    host.toLowerCase() === "localhost" ? "127.0.0.1" : host.replace(/^\[(.*)\]$/, "$1");
  try {
    await app.listen({ host: address, port });
  } catch (error) {
    throw listenFault(`${host}:${port}`, error);
  }
  const bound = app.server.address();
  assert(bound !== null && typeof bound === "object", "a TCP server that listens has an address");
  return `http://${bound.family === "IPv6" ? `[${bound.address}]` : bound.address}:${bound.port}`;
}

export function listenFault(address: string, error: unknown, flag = "--api"): OrchError {
  const code = codeOf(error);
  if (code === "EADDRINUSE") {
    return new OrchError(
      fault(
        "port-in-use",
        `The API cannot listen on ${address}, because another process uses it`,
        `Choose another address with ${flag} HOST:PORT, or stop that process.`,
        { address, flag },
      ),
      error,
    );
  }
  const reason = messageOf(error);
  return new OrchError(
    fault(
      "invalid",
      `The API cannot listen on ${address}: ${reason}`,
      `Choose another address with ${flag} HOST:PORT.`,
      { address, flag },
    ),
    error,
  );
}
