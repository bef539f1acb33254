import type { Socket } from "node:net";
import { type PortReport, receive, type Reply, type Request, send } from "./protocol.ts";

/**
 * An agent hangs if it does not reply within 5 s. The time is counted in ticks, because a stall of
 * the node's own process must not count.
 */
const TICK_MS = 250;
const MAX_TICKS = 20;

/** One connection of a node to its agent. It closes by itself if the agent hangs. */
export class Link {
  readonly #socket: Socket;
  readonly #waiting: ((reply: Reply | null) => void)[] = [];

  constructor(socket: Socket, onPorts: (report: PortReport) => void, onClose: () => void) {
    this.#socket = socket;
    receive(socket, (line) => {
      const message: Reply | PortReport = JSON.parse(line);
      if (message.kind === "ports") onPorts(message);
      else this.#waiting.shift()?.(message);
    });
    socket.on("close", () => {
      for (const resolve of this.#waiting.splice(0)) resolve(null);
      onClose();
    });
  }

  get isOpen(): boolean {
    return !this.#socket.destroyed;
  }

  /** Returns null if the agent has ended or hangs. */
  async ask(request: Request): Promise<Reply | null> {
    if (!this.isOpen) return null;
    let ticks = 0;
    const timer = setInterval(() => {
      ticks += 1;
      if (ticks > MAX_TICKS) this.close();
    }, TICK_MS);
    send(this.#socket, request);
    const reply = await new Promise<Reply | null>((resolve) => this.#waiting.push(resolve));
    clearInterval(timer);
    return reply;
  }

  close(): void {
    this.#socket.destroy();
  }
}
