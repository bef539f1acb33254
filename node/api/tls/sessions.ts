import type { IncomingMessage, ServerResponse } from "node:http";
import type { Duplex } from "node:stream";
import { createServer, type TLSSocket } from "node:tls";
import type { FastifyInstance } from "fastify";
import { fault, faultOf, OrchError } from "../../../lib/errors.ts";
import type { KeyPair } from "../../features/ingress/certificates/kinds.ts";
import { Admission } from "./admission.ts";

/** How long a connection may be without a request that has a valid token. Links may be slow. */
const PROOF_MS = 20_000;
/** Clients are told this time, which leaves them the rest of PROOF_MS for their next headers. */
const IDLE_MS = 10_000;
/** A body may take any time, unless it pauses for this long. */
const PAUSE_MS = 60_000;
const SWEEP_MS = 1_000;

interface Session {
  readonly wire: Duplex;
  /** When it began, or when it last had a request with a valid token. */
  sinceMs: number;
  secure: TLSSocket | null;
  requests: number;
  /** The admitted requests that are not over. Each watches its own token. */
  open: number;
}

export interface SessionParts {
  /**
   * Builds a server that demands an API token on every route. It must first call `prepare`, so that
   * these hooks run before its own.
   */
  readonly build: (prepare: (app: FastifyInstance) => void) => FastifyInstance;
  readonly isWorker: () => boolean;
  readonly onRefused: () => void;
}

/** Serves the API over TLS on connections from any source, within the limits for strangers. */
export class TlsSessions {
  readonly #parts: SessionParts;
  readonly #admission = new Admission<Session>();
  readonly #sessions = new Set<Session>();
  readonly #bySocket = new WeakMap<Duplex, Session>();
  /** It is built on first need, because most nodes never use it. */
  #app: FastifyInstance | null = null;
  #sweeper: NodeJS.Timeout | null = null;
  #isClosed = false;

  constructor(parts: SessionParts) {
    this.#parts = parts;
  }

  /**
   * Resolves to a function that begins the handshake on `wire`. Throws OrchError, and then the
   * caller must close `wire`.
   */
  async accept(wire: Duplex, source: string, pair: () => Promise<KeyPair>): Promise<() => void> {
    if (this.#isClosed || wire.destroyed || this.#parts.isWorker())
      throw new OrchError(fault("unreachable", "The node does not serve the API", ""));
    const sinceMs = performance.now();
    const session: Session = { wire, sinceMs, secure: null, requests: 0, open: 0 };
    const verdict = this.#admission.admit(session, source, sinceMs);
    if (verdict.kind === "refused") {
      this.#parts.onRefused();
      throw new OrchError(fault("overloaded", verdict.reason, "Try again later."));
    }
    if (verdict.evicted !== null) this.#end(verdict.evicted);
    this.#sessions.add(session);
    this.#sweeper ??= setInterval(() => this.#sweep(), SWEEP_MS).unref();
    wire.once("close", () => this.#end(session));
    const app = (this.#app ??= this.#parts.build((built) => this.#prepare(built)));
    const [{ key, chain }] = await Promise.all([pair(), app.ready()]);
    // Each connection has its own server, which has the certificate of this moment. An empty `ca`
    // keeps Node.js from loading the public authorities.
    const server = createServer({ key, cert: chain, ca: [], minVersion: "TLSv1.3" });
    server.on("tlsClientError", () => this.#end(session));
    server.once("secureConnection", (secure) => {
      session.secure = secure;
      this.#bySocket.set(secure, session);
      secure.once("close", () => this.#end(session));
      app.server.emit("connection", secure);
    });
    return () => {
      if (!wire.destroyed) server.emit("connection", wire);
    };
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    for (const session of this.#sessions) this.#end(session);
    await this.#app?.close();
  }

  #prepare(app: FastifyInstance): void {
    // The sweep and PAUSE_MS replace these limits, which suit only clients on the same machine.
    Object.assign(app.server, { headersTimeout: 0, requestTimeout: 0, keepAliveTimeout: IDLE_MS });
    // Only a valid token keeps a connection open, so the body of a stranger is never read.
    const kept = new WeakSet<ServerResponse>();
    app.server.prependListener("request", (_request: IncomingMessage, response: ServerResponse) => {
      if (response.shouldKeepAlive) kept.add(response);
      response.shouldKeepAlive = false;
    });
    const prove = ({ socket }: IncomingMessage, response: ServerResponse): Session | undefined => {
      const session = this.#bySocket.get(socket);
      if (session === undefined) return undefined;
      session.sinceMs = performance.now();
      this.#admission.prove(session, session.sinceMs);
      if (kept.has(response)) response.shouldKeepAlive = true;
      return session;
    };
    app.addHook("onRequest", async ({ raw }) => {
      const session = this.#bySocket.get(raw.socket);
      if (session && (++session.requests === 1 || this.#admission.isProven(session))) return;
      // One packet could otherwise bring hundreds of tokens to the manager.
      throw new OrchError(fault("overloaded", "Wait for the first answer of a connection", ""));
    });
    app.addHook("preParsing", async ({ raw }, reply) => {
      const session = prove(raw, reply.raw);
      if (session === undefined) return;
      session.open++;
      reply.raw.once("close", () => {
        session.open--;
        session.sinceMs = performance.now();
      });
      raw.socket.setTimeout(PAUSE_MS);
    });
    app.addHook("preHandler", async ({ raw }) => void raw.socket.setTimeout(0));
    // Only a valid token can lack a right.
    app.addHook("onError", async ({ raw }, reply, error) => {
      if (faultOf(error).code === "forbidden") prove(raw, reply.raw);
    });
  }

  /** A node that has become a worker must see no further token. */
  #sweep(): void {
    const [nowMs, isWorker] = [performance.now(), this.#parts.isWorker()];
    for (const session of this.#sessions) {
      const isLate = session.open === 0 && nowMs - session.sinceMs > PROOF_MS;
      if (isLate || isWorker) this.#end(session);
    }
  }

  #end(session: Session): void {
    this.#sessions.delete(session);
    this.#admission.release(session);
    session.secure?.destroy();
    session.wire.destroy();
    if (this.#sessions.size > 0 || this.#sweeper === null) return;
    clearInterval(this.#sweeper);
    this.#sweeper = null;
  }
}
