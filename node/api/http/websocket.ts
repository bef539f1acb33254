import { once } from "node:events";
import type { IncomingMessage } from "node:http";
import type { Duplex } from "node:stream";
import type { FastifyReply, FastifyRequest } from "fastify";
import { createWebSocketStream, type WebSocket, WebSocketServer } from "ws";
import { upgrades } from "../../../io/upgrades.ts";
import { encodeOutput } from "../../../lib/channel.ts";
import { fault, faultOf, OrchError } from "../../../lib/errors.ts";
import type { HttpChannel } from "../call.ts";

/** Serves channels as WebSockets. Each message of a channel is one binary WebSocket message. */

/** The longest message that a client may send. It must fit into a message between two nodes. */
const MAX_MESSAGE_BYTES = 512 << 10;
/**
 * How often to ping a client. While a command does not read its stdin, the server does not read
 * from the client, so only a write can detect a disconnect.
 */
const PING_MS = 3_000;

const server = new WebSocketServer({
  noServer: true,
  clientTracking: false,
  maxPayload: MAX_MESSAGE_BYTES,
});

/** Whether a request can become a WebSocket. Other kinds of upgrades are ignored. */
export function isWebSocket({ headers }: IncomingMessage): boolean {
  return headers.upgrade?.toLowerCase() === "websocket";
}

/**
 * Answers a request with a channel. Resolves when the channel has ended. Throws OrchError `invalid`
 * if the request is not for a WebSocket.
 */
export async function answerChannel(
  channel: HttpChannel,
  request: FastifyRequest,
  reply: FastifyReply,
  closing: AbortSignal,
): Promise<void> {
  const upgrade = upgrades.get(request.raw);
  if (upgrade === undefined) {
    const hint = "Use a WebSocket client. docs/reference/api.md describes the messages.";
    throw new OrchError(fault("invalid", "This route can only be used as a WebSocket", hint));
  }
  reply.hijack();
  const { socket, head } = upgrade;
  const opened = new Promise<WebSocket>((resolve) => {
    server.handleUpgrade(request.raw, socket, head, resolve);
  });
  // If the request is not a valid WebSocket handshake, the library answers and ends the socket.
  const webSocket = await Promise.race([opened, once(socket, "close").then(() => null)]);
  if (webSocket !== null) await serveChannel(channel, webSocket, closing);
}

async function serveChannel(
  { open }: HttpChannel,
  webSocket: WebSocket,
  closing: AbortSignal,
): Promise<void> {
  const gone = new AbortController();
  webSocket.once("close", () => gone.abort());
  const signal = AbortSignal.any([gone.signal, closing]);
  // The HTTP server closes only when all its sockets have ended.
  const end = (): void => webSocket.terminate();
  closing.addEventListener("abort", end, { once: true });
  const stream = createWebSocketStream(webSocket, { readableObjectMode: true });
  stream.on("error", () => gone.abort());
  const pings = setInterval(() => webSocket.ping(), PING_MS);
  try {
    for await (const message of open(messagesOf(stream), signal)) {
      if (!stream.write(message)) await once(stream, "drain", { signal });
    }
  } catch (error) {
    if (!signal.aborted) stream.write(encodeOutput({ kind: "fault", fault: faultOf(error) }));
  } finally {
    clearInterval(pings);
    closing.removeEventListener("abort", end);
    stream.end();
    if (closing.aborted) end();
    // The client may still send data. Drain it, so that the closing handshake can finish.
    stream.resume();
  }
}

async function* messagesOf(stream: Duplex): AsyncGenerator<Uint8Array, void, undefined> {
  for await (const message of stream.iterator({ destroyOnReturn: false }))
    yield message instanceof Uint8Array ? message : Buffer.from(String(message));
}
