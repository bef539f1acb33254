import { randomBytes } from "node:crypto";
import type { Socket } from "node:net";
import type { MessageStream } from "@libp2p/interface";
import { fault, OrchError } from "../../../../lib/errors.ts";
import { parseTcp } from "../../../../lib/net/tcp-address.ts";
import { detachSocket, greeted, showTicket } from "./bulk-tls.ts";

const TICKET_MS = 30_000;
const DIAL_MS = 10_000;

interface Peer {
  readonly id: string;
  readonly name: string;
  readonly addresses: readonly string[];
}

/**
 * Plain connections on the node's port, which both nodes hand to programs that outlive them. So a
 * mirror needs no port of its own. A ticket only finds the program, which must check its peer.
 */
export class ProgramSockets {
  readonly #waiting = new Map<string, (socket: Socket) => Promise<void>>();

  /** Returns a ticket. The node closes its own end of the socket when `take` has ended. */
  expectSocket(take: (socket: Socket) => Promise<void>): string {
    const ticket = randomBytes(16).toString("base64url");
    this.#waiting.set(ticket, take);
    setTimeout(() => this.#waiting.delete(ticket), TICKET_MS).unref();
    return ticket;
  }

  /** Takes over an inbound connection if its ticket is valid. A ticket counts once. */
  redeem(ticket: string, connection: MessageStream): boolean {
    const take = this.#waiting.get(ticket);
    if (take === undefined) return false;
    const socket = detachSocket(connection).setNoDelay();
    // The dialer notices the end of the connection, and reports it.
    void Promise.allSettled([take(socket)]).then(() => socket.destroy());
    return this.#waiting.delete(ticket);
  }

  /** `take` gets the socket before the ticket is shown, so that the node reads no NBD. */
  async dialSocket(
    peer: Peer,
    ticket: string,
    take: (socket: Socket) => Promise<void>,
    signal: AbortSignal,
  ): Promise<void> {
    const late = AbortSignal.any([signal, AbortSignal.timeout(DIAL_MS)]);
    const dials = peer.addresses
      .flatMap((address) => parseTcp(address) ?? [])
      .map((address) => greeted(address, late, peer.id));
    try {
      const socket = await Promise.any(dials).catch((error: unknown) => {
        const message = `Node ${peer.name} cannot be dialed, which its mirror needs`;
        const hint = "Let the other nodes reach its port.";
        throw new OrchError(fault("unreachable", message, hint), error);
      });
      await take(socket.pause());
      await showTicket(socket, ticket);
    } finally {
      for (const dial of dials) void dial.then((socket) => socket.destroy()).catch(() => undefined);
    }
  }
}
