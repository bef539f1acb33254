import { once } from "node:events";
import { Agent, type IncomingMessage, request } from "node:http";
import { connect, isIP, type Socket } from "node:net";
import type { Duplex } from "node:stream";

/*
 * HTTP calls with Node.js's own client, whose parser is compiled already. undici would compile its
 * WebAssembly in every command.
 */

/** Makes a connection. If it fails, nothing was sent. */
export type Dial = () => Promise<Duplex>;

export interface PoolRequest {
  readonly method: string;
  readonly path: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string | Uint8Array | null;
  /** How long to wait for the headers, once there is a connection. */
  readonly answerMs: number;
  /** How long a reader waits for the next piece of the body; 0 means no limit. */
  readonly silenceMs: number;
}

/** A node closes an idle connection after twice this time. */
const IDLE_MS = 30_000;

/** Connections to one server, which are made when they are needed, and used again. */
export class Pool extends Agent {
  readonly #host: string;
  readonly #dial: Dial;
  #isClosed = false;

  constructor(origin: string, dial: Dial) {
    // Without a server name, the agent would spend milliseconds on finding one for TLS.
    const options = { keepAlive: true, timeout: IDLE_MS, servername: "" };
    super(options);
    this.#host = new URL(origin).host;
    this.#dial = dial;
  }

  /** Resolves when the headers have arrived. The caller must read the body, or close it. */
  send({ method, path, headers, body, answerMs, silenceMs }: PoolRequest): Promise<Answer> {
    return new Promise((resolve, reject) => {
      const all = { ...headers, host: this.#host };
      const call = request({ agent: this, method, path, headers: all });
      let limit: NodeJS.Timeout | undefined;
      call.once("socket", () => {
        limit = setTimeout(() => call.destroy(coded("ANSWER_TIMEOUT")), answerMs);
      });
      call.once("close", () => clearTimeout(limit));
      call.on("error", reject);
      call.once("response", (message) => {
        clearTimeout(limit);
        resolve(new Answer(message, silenceMs));
      });
      call.end(body ?? undefined);
    });
  }

  /** Closes all connections. Calls that are under way fail. */
  override destroy(): void {
    this.#isClosed = true;
    super.destroy();
  }

  override createConnection(
    _options: unknown,
    done: (error: Error | null, stream?: Duplex) => void,
  ): undefined {
    this.#dial().then((stream) => {
      if (!this.#isClosed) return done(null, keepable(stream));
      stream.destroy();
      return done(new Error("the command has ended"));
    }, done);
  }
}

export class Answer {
  readonly status: number;
  readonly headers: IncomingMessage["headers"];
  readonly #message: IncomingMessage;
  readonly #silenceMs: number;

  constructor(message: IncomingMessage, silenceMs: number) {
    this.status = message.statusCode ?? 0;
    this.headers = message.headers;
    this.#message = message;
    this.#silenceMs = silenceMs;
  }

  /** The body. The time that the reader spends on a piece does not count as silence. */
  async *pieces(): AsyncGenerator<Uint8Array> {
    const watch = (): NodeJS.Timeout | undefined =>
      this.#silenceMs === 0
        ? undefined
        : setTimeout(() => this.#message.destroy(coded("ANSWER_TIMEOUT")), this.#silenceMs);
    let limit = watch();
    try {
      for await (const piece of this.#message) {
        clearTimeout(limit);
        yield piece;
        limit = watch();
      }
    } finally {
      clearTimeout(limit);
    }
  }

  async text(): Promise<string> {
    return Buffer.concat(await Array.fromAsync(this.pieces())).toString();
  }

  close(): void {
    this.#message.destroy();
  }
}

/** The agent calls these methods of a socket that it keeps. A stream of ssh lacks them. */
function keepable(stream: Duplex): Duplex {
  const ignore = (): Duplex => stream;
  if ("ref" in stream) return stream;
  return Object.assign(stream, { ref: ignore, unref: ignore, setKeepAlive: ignore });
}

/** Connects to a unix socket. */
export function dialPath(path: string, limitMs: number): Promise<Duplex> {
  return connected(connect(path), "connect", limitMs);
}

/** Connects to `http://address:port` or `https://address:port`. */
export async function dialOrigin(origin: string, limitMs: number): Promise<Duplex> {
  const { protocol, hostname, port } = new URL(origin);
  const host = hostname.replace(/^\[(.*)\]$/, "$1");
  if (protocol === "http:")
    return connected(connect({ host, port: Number(port || 80) }), "connect", limitMs);
  const tls = await import("node:tls");
  const name = isIP(host) === 0 ? { servername: host } : {};
  const socket = tls.connect({ host, port: Number(port || 443), ...name });
  return connected(socket, "secureConnect", limitMs);
}

async function connected(socket: Socket, event: string, limitMs: number): Promise<Socket> {
  const limit = setTimeout(() => socket.destroy(coded("CONNECT_TIMEOUT")), limitMs);
  try {
    await once(socket, event);
    return socket.setNoDelay().setKeepAlive(true, IDLE_MS);
  } finally {
    clearTimeout(limit);
  }
}

function coded(code: "ANSWER_TIMEOUT" | "CONNECT_TIMEOUT"): Error {
  const message = code === "ANSWER_TIMEOUT" ? "no answer in time" : "no connection in time";
  return Object.assign(new Error(message), { code });
}
