import { connect } from "node:net";
import { parseTcp } from "../../lib/net/tcp-address.ts";
import { nodeId, type NodeId } from "../../state/ids.ts";

/** Finds out who listens at an address, for people who must repair their network. */

/** Long enough for the kernel to repeat a lost first packet. */
const PROBE_MS = 2_500;
const GREETING_BYTES = 512;

export type Probed =
  /** The node has not proved its id. It does so on each real connection. */
  | { readonly kind: "node"; readonly id: NodeId }
  /** Something accepts the connection and says nothing. It may be a very busy node. */
  | { readonly kind: "silent" }
  | { readonly kind: "failed"; readonly why: string };

const OTHER_PROGRAM = "something other than orch answers";
const REASONS: Readonly<Record<string, string>> = {
  ECONNREFUSED: "connection refused",
  ECONNRESET: "connection reset",
  EHOSTUNREACH: "no route to the machine",
  ENETUNREACH: "no route to the network",
  ENOTFOUND: "the host name is unknown",
  EAI_AGAIN: "the host name cannot be looked up",
};

/** Connects to a multiaddr, and reads the greeting with which a node begins. Never rejects. */
export function probeAddress(address: string): Promise<Probed> {
  const parts = parseTcp(address);
  if (parts === null) return Promise.resolve(failed("not tested"));
  const { promise, resolve } = Promise.withResolvers<Probed>();
  const socket = connect({ host: parts.host, port: parts.port }).setEncoding("latin1");
  let heard = "";
  socket.on("data", (chunk: string) => {
    heard += chunk;
    const id = /\{"node":"(\w{1,100})"/.exec(heard)?.[1];
    if (id !== undefined) resolve({ kind: "node", id: nodeId(id) });
    else if (heard.length > GREETING_BYTES) resolve(failed(OTHER_PROGRAM));
  });
  socket.on("error", ({ code = "", message }: NodeJS.ErrnoException) =>
    resolve(failed(REASONS[code] ?? (message || code))),
  );
  socket.on("close", () => resolve(failed(heard === "" ? "connection closed" : OTHER_PROGRAM)));
  const giveUp = (): void => {
    if (socket.connecting) resolve(failed("no answer"));
    else resolve(heard === "" ? { kind: "silent" } : failed(OTHER_PROGRAM));
  };
  // If this process has stalled, the answer may be waiting. An immediate runs after it is read.
  const timer = setTimeout(() => setImmediate(giveUp), PROBE_MS);
  return promise.finally(() => {
    clearTimeout(timer);
    socket.destroy();
  });
}

/** Says why an address does not lead to the member that was expected there. */
export function whyNotMember(probed: Probed): string {
  if (probed.kind === "failed") return probed.why;
  return probed.kind === "node" ? "another node answers" : "connected, but nothing is said";
}

function failed(why: string): Probed {
  return { kind: "failed", why };
}
