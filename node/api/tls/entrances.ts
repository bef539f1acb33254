import { once } from "node:events";
import { type Server as HttpServer, STATUS_CODES } from "node:http";
import { createServer, type Server } from "node:net";
import type { Duplex } from "node:stream";
import { pipeline } from "node:stream/promises";
import { REASON_HEADER } from "../../../contract/access/api-tunnel.ts";
import { assert } from "../../../lib/assert.ts";
import { type ErrorCode, fault, faultOf, OrchError } from "../../../lib/errors.ts";
import type { ApiTls } from "../../features/api-tls/api-tls.ts";
import { listenFault } from "../listen.ts";
import { LIMITS, sourceOf } from "./admission.ts";
import { type SessionParts, TlsSessions } from "./sessions.ts";

const KEEPALIVE_MS = 30_000;
const STATUS: Readonly<Partial<Record<ErrorCode, number>>> = {
  unauthorized: 401,
  overloaded: 429,
};
const OPENED = "HTTP/1.1 200 OK\r\n\r\n";

/** The ways in which TLS reaches the API: a port, CONNECT, and the channel of a worker. */
export class TlsEntrances {
  readonly #tls: ApiTls;
  readonly #sessions: TlsSessions;
  /** The clients that this node passes on, as a worker. */
  readonly #relayed = new Set<Duplex>();
  #port: Server | null = null;

  constructor(tls: ApiTls, parts: Omit<SessionParts, "isWorker">) {
    this.#tls = tls;
    this.#sessions = new TlsSessions({ ...parts, isWorker: () => tls.isWorker() });
    tls.relay.serve((wire, node) => this.#accept(wire, `node ${node}`));
  }

  /** Lets the clients of a server ask for TLS with CONNECT. They all count as one source. */
  offerOn(server: HttpServer, source: string): void {
    server.on("connect", (_request, wire: Duplex) => {
      wire.on("error", () => undefined);
      const work = this.#tls.isWorker() ? this.#passOn(wire) : this.#serve(wire, source);
      work.catch((error: unknown) => {
        const { code, message } = faultOf(error);
        const status = STATUS[code] ?? 503;
        const reason = `${REASON_HEADER}: ${encodeURIComponent(message.toWellFormed())}`;
        wire.end(`HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\n${reason}\r\n\r\n`, () =>
          wire.destroy(),
        );
      });
    });
  }

  /** Opens the port of `--api-tls`, if any, and returns its URL. Throws OrchError. */
  async listen(): Promise<string | null> {
    const { address, portPair } = this.#tls;
    if (address === null) return null;
    const options = { noDelay: true, keepAlive: true, keepAliveInitialDelay: KEEPALIVE_MS };
    const server = createServer(options, (wire) => {
      wire.on("error", () => undefined);
      this.#sessions.accept(wire, sourceOf(wire.remoteAddress ?? ""), portPair).then(
        (begin) => begin(),
        () => wire.destroy(),
      );
    });
    this.#port = server;
    await once(server.listen(address), "listening").catch((error: unknown) => {
      throw listenFault(`${address.host}:${address.port}`, error, "--api-tls");
    });
    // A lack of file descriptors must not end the node.
    server.on("error", () => undefined);
    const bound = server.address();
    assert(bound !== null && typeof bound === "object", "a server that listens has an address");
    return `https://${bound.family === "IPv6" ? `[${bound.address}]` : bound.address}:${bound.port}`;
  }

  async close(): Promise<void> {
    this.#port?.close();
    this.#tls.stop();
    for (const wire of this.#relayed) wire.destroy();
    await this.#sessions.close();
  }

  #accept(wire: Duplex, source: string): Promise<() => void> {
    return this.#sessions.accept(wire, source, this.#tls.ownPair);
  }

  async #serve(wire: Duplex, source: string): Promise<void> {
    const begin = await this.#accept(wire, source);
    wire.write(OPENED, begin);
  }

  async #passOn(wire: Duplex): Promise<void> {
    if (this.#relayed.size >= LIMITS.connectionsPerSource)
      throw new OrchError(fault("overloaded", "Too many connections are open", ""));
    const gone = new AbortController();
    this.#relayed.add(wire);
    wire.once("close", () => {
      this.#relayed.delete(wire);
      gone.abort();
    });
    wire.once("end", () => wire.destroy());
    const answer = await this.#tls.relay.open(wire, gone.signal);
    wire.write(OPENED);
    await pipeline(answer, wire).catch(() => undefined);
    wire.destroy();
  }
}
