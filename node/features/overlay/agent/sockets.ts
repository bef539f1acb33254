import { createSocket, type SocketOptions, type Socket as UdpSocket } from "node:dgram";
import { once } from "node:events";
import { isIP, isIPv6, type Server, type Socket } from "node:net";
import { setImmediate as nextTurn, setTimeout as delay } from "node:timers/promises";
import { announce, isAnnounced, listen } from "../../../../runtime/daemon/handover.ts";

/** The sockets that leave new packets to the agent's successor. */
const withdrawn = new WeakSet<UdpSocket>();

/** All addresses are numeric. With this lookup, `send` and `connect` act before they return. */
const lookup: SocketOptions["lookup"] = (address, _, done) => done(null, address, isIP(address));

/** Throws if the address cannot be bound. Later errors concern one packet, and are ignored. */
export async function bindUdp(
  address: string,
  port: number,
  reusePort = false,
): Promise<UdpSocket> {
  const ipv6Only = isIPv6(address);
  const socket = createSocket({ type: ipv6Only ? "udp6" : "udp4", ipv6Only, reusePort, lookup });
  socket.on("error", () => {});
  try {
    const listening = once(socket, "listening");
    socket.bind(port, address);
    await listening;
    return socket;
  } catch (error) {
    socket.close();
    throw error;
  }
}

/**
 * Like `bindUdp`, but the agent's successor can bind the port too. It is not given the socket
 * itself, because Node.js would then allow every user of the machine to bind the port.
 */
export async function listenUdp(address: string, port: number): Promise<UdpSocket> {
  const name = `udp ${address} ${port}`;
  // Another program of root may share its ports in the same way.
  if (!(await isAnnounced(name))) await once((await bindUdp(address, port)).close(), "close");
  const socket = await bindUdp(address, port, true);
  return socket.once("close", announce(name));
}

/**
 * Makes the kernel give new packets to the successor's socket, while those that wait can still be
 * read. Closing would drop them. A socket that is connected gets only the packets of its peer, so
 * this one is connected to itself. From now on it can send only with `sendUdp`.
 */
export function withdraw(socket: UdpSocket): void {
  const { address, port } = socket.address();
  withdrawn.add(socket);
  // Without IPv6 on loopback this fails, and the socket goes on receiving.
  socket.connect(port, address, (error?: Error) => error && withdrawn.delete(socket));
}

/** Also sends on a withdrawn socket. A packet that arrives meanwhile is read as usual. */
export function sendUdp(socket: UdpSocket, bytes: Buffer, port: number, address: string): void {
  if (!withdrawn.has(socket)) return socket.send(bytes, port, address);
  socket.disconnect();
  try {
    socket.send(bytes, port, address);
  } finally {
    withdraw(socket);
  }
}

/** Waits until a withdrawn UDP socket can be closed without the loss of an answer. */
export async function untilQuiet(isQuiet: () => boolean, limitMs: number): Promise<void> {
  const untilMs = performance.now() + limitMs;
  do {
    await delay(1);
    // This continues right after the waiting packets were read.
    await nextTurn();
  } while (!isQuiet() && performance.now() < untilMs);
}

/** Throws if the address cannot be bound. A connection stays open when the client ends its half. */
export async function listenTcp(
  host: string,
  port: number,
  accept: (socket: Socket) => void,
): Promise<Server> {
  return (await listen({ host, port, ipv6Only: isIPv6(host) }, accept)).server;
}

export function hasCode(error: unknown, ...codes: readonly string[]): boolean {
  return error instanceof Error && "code" in error && codes.includes(String(error.code));
}

/** The same items, beginning at a random one. This shares out clients that take the first item. */
export function rotated<Item>(items: readonly Item[]): readonly Item[] {
  const first = Math.floor(Math.random() * items.length);
  return [...items.slice(first), ...items.slice(0, first)];
}
