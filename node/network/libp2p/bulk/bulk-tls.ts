import { once } from "node:events";
import { connect, Socket } from "node:net";
import type { TLSSocket } from "node:tls";
import type { Connection, MessageStream } from "@libp2p/interface";
import { getNetConfig } from "@libp2p/utils";
import { assertLoudly } from "../coalesced-noise.ts";
import { encodeJson } from "../fault-wire.ts";

/*
 * The handshake of a bulk connection. The dialer answers the listener's greeting with a ticket.
 * Then both ends prove with TLS that they know the ticket's key. The listener is the TLS client, so
 * no byte of TLS arrives while libp2p still reads the socket.
 */

export interface Ticket {
  readonly id: string;
  readonly key: Uint8Array;
}

const MAX_GREETING_BYTES = 1_024;

/** OpenSSL uses a pre-shared key only with the suites of SHA-256. */
const TLS = {
  minVersion: "TLSv1.3",
  ciphers: "TLS_AES_128_GCM_SHA256:TLS_CHACHA20_POLY1305_SHA256",
} as const;

/** Dials the address at which `connection` has reached its peer. */
export async function dialWithTicket(
  connection: Connection,
  { id, key }: Ticket,
  signal: AbortSignal,
): Promise<TLSSocket> {
  const { host, port = 0 } = getNetConfig(connection.remoteAddr);
  const socket = await greeted({ host, port }, signal);
  try {
    await showTicket(socket, id);
    const { createSecureContext, TLSSocket } = process.getBuiltinModule("node:tls");
    const secureContext = createSecureContext({ ...TLS, ca: [] });
    const options = { isServer: true, secureContext, pskCallback: () => key };
    return await secured(new TLSSocket(socket, options), "secure", signal);
  } catch (error) {
    socket.destroy();
    throw error;
  }
}

/** Dials a node's port, and reads its greeting. Throws unless that names `node`, if it is given. */
export async function greeted(
  { host, port }: { readonly host: string; readonly port: number },
  signal: AbortSignal,
  node = "",
): Promise<Socket> {
  const socket = connect({ host, port, noDelay: true }).on("error", () => undefined);
  socket.once("end", () => socket.destroy(new Error("closed")));
  try {
    let greeting = "";
    // The greeting is JSON without inner objects, after two bytes at most for its length.
    while (!greeting.slice(2).endsWith("}") && greeting.length < MAX_GREETING_BYTES)
      greeting += (await once(socket, "data", { signal }))[0].toString("latin1");
    if (!greeting.includes(node)) throw new Error("another node has answered");
    return socket;
  } catch (error) {
    socket.destroy();
    throw error;
  }
}

export async function showTicket(socket: Socket, ticket: string): Promise<void> {
  const shown = encodeJson({ ticket });
  await new Promise((done) => socket.pause().write(Buffer.from([shown.length, ...shown]), done));
}

/** Secures the socket of a dialer that has shown the ticket. */
export function secureRedeemed(
  socket: Socket,
  { key }: Ticket,
  signal: AbortSignal,
): Promise<TLSSocket> {
  const tls = process.getBuiltinModule("node:tls").connect({
    ...TLS,
    socket,
    ca: [],
    pskCallback: () => ({ psk: key, identity: "ticket" }),
    // This is called only if the other end shows a certificate in place of the key.
    checkServerIdentity: () => new Error("the other end does not know the key"),
  });
  return secured(tls, "secureConnect", signal);
}

async function secured(tls: TLSSocket, event: string, signal: AbortSignal): Promise<TLSSocket> {
  tls.on("error", () => undefined).once("close", () => tls.emit("error", new Error("closed")));
  try {
    await once(tls, event, { signal });
    // OpenSSL counts a pre-shared key as a session that is resumed.
    if (!tls.isSessionReused()) throw new Error("the other end does not know the key");
    return tls;
  } catch (error) {
    tls.destroy();
    throw error;
  }
}

/** Takes the socket away from an inbound connection, which libp2p then ends without harm. */
export function detachSocket(connection: MessageStream): Socket {
  const socket = "socket" in connection ? connection.socket : null;
  assertLoudly(socket instanceof Socket, "@libp2p/tcp has the socket that orch takes");
  Object.assign(connection, { socket: new Socket().destroy() });
  return socket.removeAllListeners("data").setTimeout(0);
}
