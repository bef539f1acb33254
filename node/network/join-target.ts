import { z } from "zod";
import { fault, OrchError } from "../../lib/errors.ts";

const Health = z.object({ addresses: z.array(z.string()) });

/** Turns a node's multiaddr into the form that a person types after `orch node join`. */
export function hostPortOf(address: string | undefined): string {
  const [, kind, host, port] = /^\/(ip[46]|dns)\/([^/]+)\/tcp\/(\d+)$/.exec(address ?? "") ?? [];
  if (kind === undefined) return address ?? "<this machine>";
  return kind === "ip6" ? `[${host}]:${port}` : `${host}:${port}`;
}

/**
 * Returns the addresses at which to ask for admission. If `peer` is the URL of a node's API, asks
 * the API for the node's addresses. Otherwise `peer` itself is the address.
 */
export async function peerAddresses(peer: string): Promise<readonly string[]> {
  if (!/^https?:\/\//.test(peer)) return [peer];
  const url = new URL("/healthz", peer);
  try {
    const response = await fetch(url, { signal: AbortSignal.timeout(5_000) });
    const { addresses } = Health.parse(await response.json());
    if (addresses.length > 0) return addresses;
  } catch (error) {
    throw new OrchError(
      fault(
        "unreachable",
        `No node answers at the API address ${url.origin}: ${reasonOf(error)}`,
        "Give the host:port of a node, as `orch node ls` shows it on any member.",
      ),
      error,
    );
  }
  throw new OrchError(
    fault(
      "unreachable",
      `The node at ${url.origin} does not know its own address`,
      "Give its host:port instead.",
    ),
  );
}

/** When fetch fails, its error has the reason only in `cause`. */
function reasonOf(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  return error.cause instanceof Error ? error.cause.message : error.message;
}
