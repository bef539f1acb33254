import { randomBytes } from "node:crypto";
import { addAbortListener } from "node:events";
import type { Socket } from "node:net";
import type { Connection, MessageStream, Stream } from "@libp2p/interface";
import { detachSocket, dialWithTicket, secureRedeemed, type Ticket } from "./bulk-tls.ts";
import { type FrameLink, streamLink } from "./bulk.ts";
import type { Counters } from "../counters.ts";
import { BadFrameError, StreamLostError } from "../frame-stream.ts";
import type { Limits } from "../network-limits.ts";
import { BULK_FRAME, BULK_TLS_PROTOCOL } from "../protocols.ts";
import { SocketLink } from "./socket-link.ts";

const ID_BYTES = 16;
const KEY_BYTES = 32;

/**
 * TLS connections for large answers, beside libp2p and on its port. Each belongs to a libp2p
 * stream, which carries its ticket, and it ends with that stream. So it has the same peer, proof
 * of membership and path as the stream's connection. See decision 0139.
 */
export class BulkConnections {
  readonly #limits: Limits;
  readonly #counters: Counters;
  /** Who waits for the dialer of each ticket. */
  readonly #tickets = new Map<string, (socket: Socket) => void>();
  /** The links that wait for a request, each with the timer that ends it. */
  readonly #idle = new WeakMap<Connection, Map<FrameLink, NodeJS.Timeout>>();
  readonly #failedAtMs = new WeakMap<Connection, number>();

  constructor(limits: Limits, counters: Counters) {
    this.#limits = limits;
    this.#counters = counters;
  }

  /** Returns a link for a request. Null if a bulk connection has failed. */
  async take(connection: Connection, signal: AbortSignal): Promise<FrameLink | null> {
    const idle = this.#idle.get(connection) ?? new Map<FrameLink, NodeJS.Timeout>();
    this.#idle.set(connection, idle);
    for (const [link, timer] of idle) {
      clearTimeout(timer);
      idle.delete(link);
      if (!link.gone.aborted) return link;
    }
    const failedAtMs = this.#failedAtMs.get(connection) ?? -Infinity;
    if (performance.now() - failedAtMs < this.#limits.bulkRetryMs) return null;
    const onFailure = (): void => void this.#failedAtMs.set(connection, performance.now());
    const link = await this.#open(connection, signal).catch(() => null);
    if (link === null) {
      signal.throwIfAborted();
      onFailure();
      return null;
    }
    // Something on the path may break or stall only these connections.
    link.gone.addEventListener("abort", onFailure);
    let waitsSinceMs = Infinity;
    const taken: FrameLink = {
      gone: link.gone,
      write: (type, payload) => link.write(type, payload),
      next: async (until) => {
        waitsSinceMs = performance.now();
        const frame = await link.next(until);
        waitsSinceMs = Infinity;
        return frame;
      },
      abort: (reason) => {
        const hasStalled = performance.now() - waitsSinceMs > this.#limits.bulkStallMs;
        if (!hasStalled) link.gone.removeEventListener("abort", onFailure);
        idle.delete(taken);
        link.abort(reason);
      },
      release: () => {
        const end = (): void => taken.abort(new StreamLostError("idle"));
        idle.set(taken, setTimeout(end, this.#limits.bulkIdleMs).unref());
      },
    };
    return taken;
  }

  /** Returns the link for which the peer has opened this stream, or null if that fails. */
  accept(stream: Stream, connection: Connection): Promise<FrameLink | null> {
    const late = AbortSignal.timeout(this.#limits.dialMs);
    return this.#attach(stream, connection, late).catch(() => null);
  }

  /** Takes over an inbound connection if its ticket is valid. A ticket counts once. */
  redeem(id: string, connection: MessageStream): boolean {
    const waiting = this.#tickets.get(id);
    waiting?.(detachSocket(connection));
    return this.#tickets.delete(id);
  }

  async #open(connection: Connection, signal: AbortSignal): Promise<FrameLink> {
    const late = AbortSignal.any([signal, AbortSignal.timeout(this.#limits.dialMs)]);
    const stream = await connection.newStream(BULK_TLS_PROTOCOL, { signal: late });
    return this.#attach(stream, connection, late);
  }

  /** The end that has dialed the libp2p connection dials again, because that way works with NAT. */
  async #attach(stream: Stream, connection: Connection, late: AbortSignal): Promise<FrameLink> {
    const control = streamLink(stream, ID_BYTES + KEY_BYTES, this.#counters);
    const signal = AbortSignal.any([late, control.gone]);
    try {
      const socket = await (connection.direction === "outbound"
        ? dialWithTicket(connection, await readTicket(control, signal), signal)
        : this.#awaitDialer(control, signal));
      const link = new SocketLink(socket, this.#limits, this.#counters);
      addAbortListener(control.gone, () => link.abort(control.gone.reason));
      addAbortListener(link.gone, () => control.abort(link.gone.reason));
      return link;
    } catch (error) {
      control.abort(new StreamLostError("no bulk connection"));
      throw error;
    }
  }

  async #awaitDialer(control: FrameLink, signal: AbortSignal): Promise<Socket> {
    const bytes = randomBytes(ID_BYTES + KEY_BYTES);
    const ticket = ticketOf(bytes);
    await control.write(BULK_FRAME.ticket, bytes);
    const dialed = Promise.withResolvers<Socket>();
    using _ = addAbortListener(signal, () => dialed.reject(signal.reason));
    this.#tickets.set(ticket.id, dialed.resolve);
    const socket = await dialed.promise.finally(() => this.#tickets.delete(ticket.id));
    return secureRedeemed(socket, ticket, signal);
  }
}

async function readTicket(control: FrameLink, signal: AbortSignal): Promise<Ticket> {
  const { type, payload } = await control.next(signal);
  if (type !== BULK_FRAME.ticket || payload.length !== ID_BYTES + KEY_BYTES)
    throw new BadFrameError("a bulk connection begins with a ticket");
  return ticketOf(Buffer.from(payload));
}

function ticketOf(bytes: Buffer): Ticket {
  return { id: bytes.toString("base64url", 0, ID_BYTES), key: bytes.subarray(ID_BYTES) };
}
