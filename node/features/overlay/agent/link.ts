import type { Socket } from "node:net";
import { watchProgress } from "../../../../runtime/daemon/progress.ts";
import type { Connection } from "./process.ts";
import { type PortReport, receive, type Reply, type Request, send } from "./protocol.ts";

/** An agent hangs if it does nothing for this long although it owes a reply. */
const STALL_MS = 5_000;

/** One connection of a node to its agent. It closes by itself if the agent hangs. */
export class Link {
  hasHung = false;
  readonly #pid: number;
  readonly #socket: Socket;
  readonly #waiting: ((reply: Reply | null) => void)[] = [];

  constructor(
    { socket, pid }: Connection,
    onPorts: (report: PortReport) => void,
    onClose: () => void,
  ) {
    this.#pid = pid;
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
    const unwatch = watchProgress(this.#pid, STALL_MS, () => {
      this.hasHung = true;
      this.close();
    });
    send(this.#socket, request);
    const reply = await new Promise<Reply | null>((resolve) => this.#waiting.push(resolve));
    unwatch();
    return reply;
  }

  close(): void {
    this.#socket.destroy();
  }
}
