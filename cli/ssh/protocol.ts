import type { Http2Session } from "node:http2";
import { Duplex, type Readable, type Writable } from "node:stream";

/*
 * What a command and `orch ssh-bridge` on a node's machine say to each other through ssh. The
 * bridge prints a greeting. Then both speak HTTP/2, in which each CONNECT stream is one connection
 * to the node's socket. Different releases meet here, so none of this may change.
 * See decision 0081.
 */

/** The id of the node's cluster and a line break follow. */
export const GREETING = "orch-ssh-bridge 1 ";

/** The bridge's exit codes if it does not greet. Its last line on stderr has the reason. */
export const BRIDGE_EXIT = { noNode: 69, notAllowed: 77 } as const;

/** If the bridge cannot connect, this header has the system's code, such as ECONNREFUSED. */
export const ERROR_HEADER = "orch-error";

/** How much of one connection may be on its way. ssh allows the same for all of them together. */
const WINDOW_BYTES = 2 * 1024 * 1024;

export const SESSION_OPTIONS = {
  settings: { initialWindowSize: WINDOW_BYTES },
  // The defaults guard public servers. They would end a port-forward with many connections.
  maxSessionMemory: 1_024,
  streamResetBurst: 1_000_000,
  streamResetRate: 1_000_000,
} as const;

/** Call this when a session is connected. Its own window is only 64 KiB otherwise. */
export function widenWindow(session: Http2Session): void {
  if (!session.destroyed) session.setLocalWindowSize(2 * WINDOW_BYTES);
}

/**
 * Joins two pipes to the wire of a session. A write never waits: Node.js does not read while it
 * writes, so two ends that both send much would wait for each other. The session's window limits
 * what can pile up.
 */
export function wireOf(input: Readable, output: Writable): Duplex {
  const wire = new Duplex({
    read: () => input.resume(),
    write: (chunk: Buffer, _encoding, done) => {
      output.write(chunk);
      done();
    },
  });
  input.on("data", (chunk: Buffer) => wire.push(chunk) || input.pause());
  for (const pipe of [input, output]) pipe.on("error", () => wire.destroy());
  input.once("end", () => wire.destroy());
  return wire;
}
