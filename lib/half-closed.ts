import type { Duplex } from "node:stream";

const PROBE_MS = 250;

/**
 * Call this when the input of a unix socket has ended. Destroys the socket once the other side has
 * also stopped reading. Only a write tells this, and an empty one is enough.
 */
export function closeWhenGone(socket: Duplex): void {
  const timer = setTimeout(() => {
    if (socket.writable) socket.write("", () => timer.refresh());
  }, PROBE_MS).unref();
}
