import { once } from "node:events";
import { createServer } from "node:net";
import { codeOf, fault, messageOf, OrchError } from "../../lib/errors.ts";
import type { NodeSettings } from "./settings/settings.ts";

const SECOND_NODE =
  "A second node on the same machine needs its own --data-dir, --listen, --api and --port-range.";

/**
 * Refuses addresses on which this node cannot listen. Call this before the node creates or joins a
 * cluster. Otherwise the cluster could get a member that never runs. Throws OrchError port-in-use
 * or invalid.
 */
export async function refuseTakenPorts({
  listen,
  api,
  apiTls,
}: Pick<NodeSettings, "listen" | "api" | "apiTls">): Promise<void> {
  for (const address of listen) {
    const match = /^\/ip[46]\/([^/]+)\/tcp\/(\d+)$/.exec(address);
    if (match !== null) await probe("--listen", match[1] ?? "", Number(match[2]));
  }
  await probe("--api", api.host, api.port);
  if (apiTls !== null) await probe("--api-tls", apiTls.address.host, apiTls.address.port);
}

async function probe(
  flag: "--listen" | "--api" | "--api-tls",
  host: string,
  port: number,
): Promise<void> {
  const server = createServer();
  try {
    server.listen({ host, port, exclusive: true, ipv6Only: true });
    await once(server, "listening");
  } catch (error) {
    const address = host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
    const taken = codeOf(error) === "EADDRINUSE";
    throw new OrchError(
      taken
        ? fault(
            "port-in-use",
            `Cannot listen on ${address}: another program uses that port`,
            `Stop that program, or choose another address with ${flag}. ${SECOND_NODE}`,
            { address, flag },
          )
        : fault(
            "invalid",
            `Cannot listen on ${address}: ${messageOf(error)}`,
            `Choose an address of this machine, and a port that orch may use, with ${flag}.`,
            { address, flag },
          ),
      error,
    );
  }
  server.close();
  await once(server, "close");
}
