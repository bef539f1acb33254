import { createSocket, type Socket as UdpSocket } from "node:dgram";
import { once } from "node:events";
import { createServer, isIPv6, type Server, type Socket } from "node:net";

/** Throws if the address cannot be bound. Later errors concern one packet, and are ignored. */
export async function bindUdp(address: string, port: number): Promise<UdpSocket> {
  const socket = createSocket(
    isIPv6(address) ? { type: "udp6", ipv6Only: true } : { type: "udp4" },
  );
  socket.on("error", () => {});
  try {
    await once(socket.bind(port, address), "listening");
    return socket;
  } catch (error) {
    socket.close();
    throw error;
  }
}

/** Throws if the address cannot be bound. A connection stays open when the client ends its half. */
export async function listenTcp(
  host: string,
  port: number,
  accept: (socket: Socket) => void,
): Promise<Server> {
  const server = createServer({ allowHalfOpen: true, noDelay: true }, (socket) => {
    socket.on("error", () => {});
    accept(socket);
  });
  server.on("error", () => {});
  await once(server.listen({ host, port, ipv6Only: isIPv6(host) }), "listening");
  return server;
}

export function hasCode(error: unknown, ...codes: readonly string[]): boolean {
  return error instanceof Error && "code" in error && codes.includes(String(error.code));
}

/** The same items, beginning at a random one. This shares out clients that take the first item. */
export function rotated<Item>(items: readonly Item[]): readonly Item[] {
  const first = Math.floor(Math.random() * items.length);
  return [...items.slice(first), ...items.slice(0, first)];
}
