import { once } from "node:events";
import { chmod, rm } from "node:fs/promises";
import { createServer, type Server, type Socket } from "node:net";
import { join } from "node:path";
import { pause, within } from "../../../../io/waits.ts";
import { LineBuffer } from "../../../../lib/bytes/line-buffer.ts";
import { dial } from "../../../../runtime/daemon/renewal.ts";
import { INNER_FOLDER } from "../haproxy/setup.ts";
import { LOG_SOCKET, NUDGE_SOCKET } from "../haproxy/logging.ts";

/**
 * The rest after each read of at most 64 KiB. So a flood costs the event loop ten short turns in a
 * second. What the node does not read waits in HAProxy's ring, or is dropped there.
 */
const REST_MS = 100;
const DRAIN_MS = 500;

/** Listens on the socket to which HAProxy sends its log. */
export class LogReceiver {
  readonly #folder: string;
  readonly #take: (lines: readonly string[]) => void;
  readonly #readers: Map<Socket, Promise<void>> = new Map();
  readonly #closing = new AbortController();
  #server: Server | null = null;

  constructor(folder: string, take: (lines: readonly string[]) => void) {
    this.#folder = folder;
    this.#take = take;
  }

  /** Call this for each HAProxy, because the folder may be new. Open connections go on. */
  async listen(): Promise<void> {
    const path = join(this.#folder, INNER_FOLDER, `${LOG_SOCKET}.sock`);
    this.#server?.close();
    await rm(path, { force: true });
    this.#server = createServer({ highWaterMark: 1 }, (socket) => {
      this.#readers.set(socket.unref(), this.#read(socket));
    });
    await once(this.#server.unref().listen(path), "listening");
    this.#server.on("error", () => {});
    // HAProxy runs as another user. The folder above keeps all others away.
    await chmod(path, 0o666);
    await this.#nudge();
  }

  /** Takes the lines that are on their way. HAProxy keeps later ones for the next process. */
  async close(): Promise<void> {
    this.#server?.close();
    this.#closing.abort();
    for (const socket of this.#readers.keys()) socket.end();
    await within(Promise.all(this.#readers.values()), DRAIN_MS);
    for (const socket of this.#readers.keys()) socket.destroy();
    if (this.#server !== null) await this.#nudge();
  }

  /** HAProxy 3.0 notices a closed socket only when it writes to it, and loses that line. */
  async #nudge(): Promise<void> {
    const socket = await dial(this.#folder, NUDGE_SOCKET).catch(() => null);
    if (socket === null) return;
    await within(
      once(socket.end().resume(), "close").catch(() => null),
      DRAIN_MS,
    );
    socket.destroy();
  }

  async #read(socket: Socket): Promise<void> {
    const lines = new LineBuffer();
    try {
      for await (const chunk of socket.setEncoding("latin1")) {
        this.#take(lines.add(String(chunk)));
        await pause(REST_MS, this.#closing.signal);
      }
    } catch {
      // HAProxy has ended, or connects again.
    }
    this.#readers.delete(socket);
  }
}
