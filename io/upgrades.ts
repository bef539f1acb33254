import { type IncomingMessage, ServerResponse } from "node:http";
import { Socket } from "node:net";
import type { Duplex } from "node:stream";
import type { FastifyInstance } from "fastify";

/** The requests that `routeUpgrades` has passed on, with what a WebSocket needs. */
export const upgrades: WeakMap<IncomingMessage, { socket: Socket; head: Buffer }> = new WeakMap();

/**
 * Passes requests for a WebSocket to the routes, so that they are checked and refused like all
 * others.
 */
export function routeUpgrades(app: FastifyInstance): void {
  app.server.on("upgrade", (request: IncomingMessage, socket: Duplex, head: Buffer) => {
    socket.on("error", () => undefined);
    if (!(socket instanceof Socket)) {
      socket.destroy();
      return;
    }
    upgrades.set(request, { socket, head });
    const response = new ServerResponse(request);
    response.assignSocket(socket);
    // This is an ordinary answer, such as a fault. Nobody reads further requests from the socket.
    response.once("finish", () => socket.destroySoon());
    app.routing(request, response);
  });
}
