import { once } from "node:events";
import { open } from "node:fs/promises";
import { connect, type Socket } from "node:net";
import { join } from "node:path";
import { messageOf } from "../../lib/errors.ts";
import { buildId } from "../installation.ts";
import { type Answer, HANDOVER_SOCKET, readMessage, type Wish } from "./handover.ts";
import { commandOf, type Daemon } from "./launch.ts";

const RETRY_MS = 60_000;
const MAX_PATH_BYTES = 100;

interface Parts {
  readonly daemon: Daemon;
  readonly folder: string;
  readonly words: readonly string[];
}

/** Has the daemon that a node has adopted replaced, if it is of another build. */
export class Renewal {
  readonly #parts: Parts;
  #dueAtMs = 0;
  #logged: string | null = null;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** Call this regularly while the daemon runs. The work happens in the background. */
  tend(log: (line: string) => void): void {
    if (performance.now() < this.#dueAtMs) return;
    this.#dueAtMs = Infinity;
    void this.#renew().then((news) => {
      if (news !== null && news !== this.#logged) log(`The ${this.#parts.daemon} ${news}`);
      this.#logged = news;
    });
  }

  async #renew(): Promise<string | null> {
    const { daemon, folder, words } = this.#parts;
    try {
      const wish: Wish = { build: buildId(), command: commandOf(daemon, words) };
      const socket = await dial(folder, HANDOVER_SOCKET);
      // The daemon has just ended, or is a relay of release 0.1.0, which ends with its last task.
      if (socket === null) return null;
      socket.unref().write(`${JSON.stringify(wish)}\n`);
      const answer = await readMessage<Answer>(socket);
      if (answer.kind === "failed") throw new Error(answer.reason);
      return answer.kind === "replaced"
        ? `of another build has handed over to one of ${buildId()}`
        : null;
    } catch (error) {
      this.#dueAtMs = performance.now() + RETRY_MS;
      return `may be of another build. The node will try again to renew it: ${messageOf(error)}`;
    }
  }
}

/** Connects to a socket in a folder. Null if nobody listens. */
export async function dial(folder: string, name: string): Promise<Socket | null> {
  const handle = await open(folder);
  // The path of a socket is limited, so a long folder is named by its file descriptor.
  const isShort = Buffer.byteLength(join(folder, name)) <= MAX_PATH_BYTES;
  const socket = connect(join(isShort ? folder : `/proc/self/fd/${handle.fd}`, name));
  await once(
    socket.on("error", () => {}),
    "connect",
  ).catch(() => socket.destroy());
  await handle.close();
  return socket.destroyed ? null : socket;
}
