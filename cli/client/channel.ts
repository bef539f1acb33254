import type { IncomingMessage } from "node:http";
import { connect } from "node:net";
import type { Duplex } from "node:stream";
import { text as readText } from "node:stream/consumers";
import { createWebSocketStream, WebSocket } from "ws";
import {
  type ChannelInput,
  type ChannelOutput,
  decodeOutput,
  encodeControl,
  encodeInput,
  FRAME_BYTES,
} from "../../lib/channel.ts";
import { fault, messageOf, OrchError } from "../../lib/errors.ts";
import { parseAnswer } from "../boundary.ts";
import type { Client } from "./client.ts";
import { drained } from "../streams.ts";
import type { Endpoint } from "./endpoint.ts";
import { ownSocket } from "./own-socket.ts";
import { asSocket } from "./tunnels.ts";
import { parseFault, reasonOf } from "./faults.ts";

/** The kind of channel to a task. It is the last part of the route. */
type ChannelKind = "exec" | "attach" | "copy-from" | "copy-to" | "connect";

const HANDSHAKE_MS = 15_000;

/** A two-way connection to a task. */
export class Channel {
  readonly started: Extract<ChannelOutput, { kind: "started" }>;
  readonly #stream: Duplex;
  readonly #outputs: AsyncGenerator<ChannelOutput, void, undefined>;

  /**
   * Opens a channel through the node that answered last. Throws OrchError with the reason if the
   * task or its node refuses.
   */
  static open(client: Client, task: string, kind: ChannelKind, options: object): Promise<Channel> {
    return Channel.openAt(client, `/v1/tasks/${encodeURIComponent(task)}/${kind}`, options);
  }

  /** Like `open`, for any route that answers with a channel. */
  static async openAt(client: Client, path: string, options: object): Promise<Channel> {
    const endpoint = client.endpoint;
    const tunnelled = await client.dial(endpoint).catch((error: unknown) => {
      throw error instanceof OrchError ? error : lost(endpoint.host, reasonOf(error));
    });
    const socket = await openWebSocket(endpoint, path, tunnelled);
    const stream = createWebSocketStream(socket, { readableObjectMode: true });
    // The reader of the outputs also receives this error.
    stream.on("error", () => undefined);
    stream.write(encodeControl(options));
    const outputs = outputsOf(stream, endpoint.host);
    const first = await outputs.next();
    if (first.done !== true && first.value.kind === "started")
      return new Channel(first.value, stream, outputs);
    stream.destroy();
    throw lost(endpoint.host, "its answer has the wrong form");
  }

  private constructor(
    started: Extract<ChannelOutput, { kind: "started" }>,
    stream: Duplex,
    outputs: AsyncGenerator<ChannelOutput, void, undefined>,
  ) {
    this.started = started;
    this.#stream = stream;
    this.#outputs = outputs;
  }

  /** Sends a message, and resolves when the next one may follow. Does nothing after the end. */
  async send(input: ChannelInput): Promise<void> {
    const stream = this.#stream;
    if (!stream.writable || stream.write(encodeInput(input))) return;
    await drained(stream);
  }

  /**
   * Sends everything that `source` yields as stdin, and then ends the stdin of the other end. Stops
   * reading if the channel ends first.
   */
  async sendAll(source: AsyncIterable<unknown>): Promise<void> {
    for await (const chunk of source) {
      if (!this.#stream.writable) return;
      const bytes = chunk instanceof Uint8Array ? chunk : Buffer.from(String(chunk));
      for (let at = 0; at < bytes.length; at += FRAME_BYTES)
        await this.send({ kind: "stdin", data: bytes.subarray(at, at + FRAME_BYTES) });
    }
    await this.send({ kind: "stdin-end" });
  }

  /**
   * Yields what the task sends, up to its exit. Throws OrchError with the reason if the channel
   * fails before that.
   */
  outputs(): AsyncIterable<ChannelOutput> {
    return this.#outputs;
  }

  /** Breaks the connection. A command that still runs receives SIGHUP. */
  close(): void {
    this.#stream.destroy();
  }
}

async function* outputsOf(
  stream: Duplex,
  host: string,
): AsyncGenerator<ChannelOutput, void, undefined> {
  let why = "it was closed";
  try {
    for await (const message of stream.iterator({ destroyOnReturn: false })) {
      if (!(message instanceof Uint8Array)) continue;
      const output = decodeOutput(message, parseAnswer<ChannelOutput>);
      if (output.kind === "fault") throw new OrchError(output.fault);
      yield output;
      if (output.kind === "exit") return;
    }
  } catch (error) {
    if (error instanceof OrchError) throw error;
    why = messageOf(error);
  }
  throw lost(host, why);
}

async function openWebSocket(
  endpoint: Endpoint,
  path: string,
  tunnelled: Duplex | null,
): Promise<WebSocket> {
  const { origin, host, token, socketPath } = endpoint;
  const socket = new WebSocket(`${origin.replace(/^http/u, "ws")}${path}`, {
    perMessageDeflate: false,
    handshakeTimeout: HANDSHAKE_MS,
    headers: token === null ? {} : { authorization: `Bearer ${token}` },
    ...(socketPath === null ? {} : { createConnection: () => connect(ownSocket(socketPath)) }),
    ...(tunnelled === null ? {} : { createConnection: () => asSocket(tunnelled) }),
  });
  const opened = Promise.withResolvers<void>();
  socket.once("open", opened.resolve);
  socket.once("error", (error) => opened.reject(lost(host, error.message)));
  socket.once("unexpected-response", (_request, response: IncomingMessage) => {
    readText(response).then(
      (body) => opened.reject(new OrchError(parseFault(response.statusCode ?? 0, body, endpoint))),
      (error: unknown) => opened.reject(lost(host, messageOf(error))),
    );
  });
  await opened.promise;
  return socket;
}

function lost(host: string, why: string): OrchError {
  const hint = "`orch node ls` shows whether the node is up.";
  return new OrchError(fault("unreachable", `The connection to ${host} broke: ${why}`, hint));
}
