import type * as Http2 from "node:http2";
import type {
  ClientHttp2Session,
  ClientHttp2Stream,
  Http2Session,
  ServerHttp2Session,
} from "node:http2";
import { Duplex, type Readable, type Writable } from "node:stream";

/*
 * What a command and `orch ssh-bridge` on a node's machine say to each other through ssh. The
 * bridge prints a greeting. Then both speak HTTP/2, in which each CONNECT stream is one connection
 * to the node's socket. Different releases meet here, so none of this may change.
 * See decision 0081.
 */

/** The id of the node's cluster and a line break follow. */
export const GREETING = "orch-ssh-bridge 1 ";

/** A bridge that has greeted. Destroying the wire ends the command's use of it. */
export interface Login {
  readonly wire: Duplex;
  readonly cluster: string;
}

export const KEPT_CHARACTERS = 8_192;

/**
 * Skips what login scripts print, and pauses `input` after the greeting. The returned function
 * gives the last of what was read.
 */
export function readGreeting(input: Readable, onGreeting: (cluster: string) => void): () => string {
  let said = "";
  const read = (chunk: Buffer): void => {
    said = said.slice(-KEPT_CHARACTERS) + chunk.toString("latin1");
    const found = new RegExp(`\n${GREETING}(.*)\n`).exec(said);
    if (found === null) return;
    input.off("data", read).pause();
    input.unshift(Buffer.from(said.slice(found.index + found[0].length), "latin1"));
    onGreeting(found[1] ?? "");
  };
  input.on("data", read);
  return () => said;
}

/** The bridge's exit codes if it does not greet. Its last line on stderr has the reason. */
export const BRIDGE_EXIT = { noNode: 69, notAllowed: 77 } as const;

/** If the bridge cannot connect, this header has the system's code, such as ECONNREFUSED. */
export const ERROR_HEADER = "orch-error";

/** How much of one connection may be on its way. ssh allows the same for all of them together. */
const WINDOW_BYTES = 2 * 1024 * 1024;

const SESSION_OPTIONS = {
  settings: { initialWindowSize: WINDOW_BYTES },
  // The defaults guard public servers. They would end a port-forward with many connections.
  maxSessionMemory: 1_024,
  streamResetBurst: 1_000_000,
  streamResetRate: 1_000_000,
} as const;

/** Call this when a session is connected. Its own window is only 64 KiB otherwise. */
function widenWindow(session: Http2Session): void {
  if (!session.destroyed) session.setLocalWindowSize(2 * WINDOW_BYTES);
}

/** The module is slow to load, so a command loads it while it waits for the greeting. */
export function loadHttp2(): typeof Http2 {
  return process.getBuiltinModule("node:http2");
}

export function clientSession(wire: Duplex): ClientHttp2Session {
  const options = { ...SESSION_OPTIONS, createConnection: () => wire };
  const session = loadHttp2().connect("http://node", options);
  return session.once("connect", () => widenWindow(session));
}

export function serverSession(wire: Duplex): ServerHttp2Session {
  const session = loadHttp2().performServerHandshake(wire, SESSION_OPTIONS);
  widenWindow(session);
  return session;
}

/** Asks the bridge for a connection to the node's socket. */
export function openStream(session: ClientHttp2Session): ClientHttp2Stream {
  const stream = session.request({ ":method": "CONNECT", ":authority": "node" });
  return stream.on("error", () => undefined);
}

/** Null when the bridge has connected a new stream, and otherwise the system's code. */
export function refusalOf(stream: ClientHttp2Stream): Promise<string | null> {
  return new Promise((resolve) => {
    stream.once("response", (headers) =>
      resolve(headers[":status"] === 200 ? null : String(headers[ERROR_HEADER])),
    );
    stream.once("close", () => resolve("ECONNRESET"));
  });
}

/** A wire that ends together with its socket. */
export function wireOver(socket: Duplex): Duplex {
  const wire = wireOf(socket, socket).once("close", () => socket.destroy());
  socket.once("close", () => wire.destroy());
  return wire;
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
