import { chmod, chown, lstat, mkdtemp, rename, rm } from "node:fs/promises";
import { connect, type Server } from "node:net";
import { dirname, join } from "node:path";
import type { Duplex } from "node:stream";
import { fault, messageOf, OrchError } from "../../lib/errors.ts";

/**
 * The unix socket of the API. Only its owner can connect, and only one process can listen on it.
 */

/**
 * The longest path of a unix socket in bytes, which is the size of `sun_path` without its final
 * NUL.
 */
const MAX_PATH_BYTES = process.platform === "linux" ? 107 : 103;
const PROBE_MS = 1_000;
const GONE_POLL_MS = 250;

/**
 * Makes `server` listen on a socket at `path` with mode 0600. Replaces a socket that a dead process
 * has left. Returns a function that removes the socket, unless another process has replaced it.
 * Throws OrchError `data-in-use` if another process listens there, and `data-unwritable` or
 * `invalid` if the path cannot be used.
 */
export async function listenOnSocket(server: Server, path: string): Promise<() => Promise<void>> {
  if (Buffer.byteLength(path) > MAX_PATH_BYTES) {
    throw new OrchError(
      fault(
        "invalid",
        `The path of the API's socket is too long, because the system allows only ${MAX_PATH_BYTES} bytes: ${path}`,
        "Choose a data folder with a shorter path (--data-dir).",
        { path },
      ),
    );
  }
  await refuseLiving(path);
  return bindSocket(server, path);
}

export interface SocketAccess {
  readonly mode: number;
  readonly gid?: number;
}

/** Like `listenOnSocket`, but replaces any file. Only the path of the folder must be short. */
export async function bindSocket(
  server: Server,
  path: string,
  { mode, gid }: SocketAccess = { mode: 0o600 },
): Promise<() => Promise<void>> {
  // The socket is created in a private folder, gets its mode there, and is then moved to its path.
  // Otherwise other users could connect before the mode is set. The temporary path is as long as
  // that of orch.sock, so that both have the same limit.
  const folder = await mkdtemp(`${dirname(path)}/.`).catch(unwritable(path));
  try {
    const bound = join(folder, "s");
    await listenAt(server, bound).catch(unwritable(path));
    if (gid !== undefined) await chown(bound, -1, gid).catch(unwritable(path));
    await chmod(bound, mode);
    await rename(bound, path).catch(unwritable(path));
  } catch (error) {
    server.close();
    throw error;
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
  const { ino } = await lstat(path);
  return async () => {
    const now = await lstat(path).catch(() => null);
    if (now?.ino === ino) await rm(path, { force: true });
  };
}

async function refuseLiving(path: string): Promise<void> {
  const found = await lstat(path).catch(() => null);
  if (found === null) return;
  if (!found.isSocket()) {
    throw new OrchError(
      fault(
        "data-unwritable",
        `The API cannot create its socket, because there is another file at ${path}`,
        "Move the file away.",
        { path },
      ),
    );
  }
  if (await answers(path)) {
    throw new OrchError(
      fault(
        "data-in-use",
        `Another orch node uses ${path}`,
        "Stop the other node first, or choose another data folder for this one (--data-dir).",
        { path },
      ),
    );
  }
}

/**
 * Whether a process listens on the socket. A timeout also means yes, because it happens when the
 * queue of new connections is full.
 */
export async function answers(path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(path);
    const decide = (living: boolean): void => {
      socket.destroy();
      resolve(living);
    };
    socket.setTimeout(PROBE_MS, () => decide(true));
    socket.once("connect", () => decide(true));
    socket.once("error", (error: NodeJS.ErrnoException) => {
      decide(error.code !== "ECONNREFUSED" && error.code !== "ENOENT");
    });
  });
}

/**
 * Call this when the input of a unix socket has ended. Destroys the socket once the other side has
 * also stopped reading. Only a write tells this, and an empty one is enough.
 */
export function closeWhenGone(socket: Duplex): void {
  const timer = setTimeout(() => {
    if (socket.writable) socket.write("", () => timer.refresh());
  }, GONE_POLL_MS).unref();
}

async function listenAt(server: Server, path: string): Promise<void> {
  return new Promise((resolve, reject) => {
    server.once("error", reject);
    server.listen(path, () => {
      server.off("error", reject);
      resolve();
    });
  });
}

function unwritable(path: string): (error: unknown) => never {
  return (error) => {
    const reason = messageOf(error);
    throw new OrchError(
      fault(
        "data-unwritable",
        `The API cannot create its socket ${path}: ${reason}`,
        "Check that the data folder exists and that this user may write to it.",
        { path },
      ),
      error,
    );
  };
}
