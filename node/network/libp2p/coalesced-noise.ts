import type { ConnectionEncrypter, MessageStream } from "@libp2p/interface";
import type { noise } from "@libp2p/noise";
import type { Uint8ArrayList } from "uint8arraylist";
import { assert } from "../../../lib/assert.ts";

/** The size of the length prefix of each noise message. */
const LENGTH_BYTES = 2;

type Encrypters = ReturnType<typeof noise>;

/**
 * Makes noise write each encrypted message in one piece. Otherwise noise passes on two to four
 * pieces (length, parts and tag), and libp2p's TCP transport makes a system call and a packet for
 * each of them.
 */
export function coalesceWrites(
  encrypters: Encrypters,
): (components: Parameters<Encrypters>[0]) => ConnectionEncrypter {
  return (components) => {
    const inner = encrypters(components);
    return {
      protocol: inner.protocol,
      secureInbound: async (connection, options) =>
        cheapEnd(await inner.secureInbound(whole(connection), options)),
      secureOutbound: async (connection, options) =>
        cheapEnd(await inner.secureOutbound(whole(connection), options)),
    };
  };
}

function whole(connection: MessageStream): MessageStream {
  const send = connection.send.bind(connection);
  connection.send = (data) => send(data instanceof Uint8Array ? data : data.subarray());
  return connection;
}

/** A part of noise's encrypted connections that is missing from their TypeScript interface. */
interface Decoding {
  readonly decoder: { lengthDecoder: (data: Uint8Array | Uint8ArrayList) => number };
}

/**
 * Each time that data arrives, noise reads messages until the length of the next one is incomplete,
 * which throws an error. That is slow, so this function reports an empty message instead, for
 * which noise waits until the length is complete.
 */
export function cheapEnd<Secured extends { readonly connection: object }>(
  secured: Secured,
): Secured {
  const { connection } = secured;
  assertLoudly(isDecoding(connection), "@libp2p/noise has the decoder that orch patches");
  const { decoder } = connection;
  const decode = decoder.lengthDecoder;
  decoder.lengthDecoder = (data) => (data.byteLength < LENGTH_BYTES ? 0 : decode(data));
  return secured;
}

function isDecoding(connection: object): connection is Decoding {
  if (!("decoder" in connection)) return false;
  const { decoder } = connection;
  return (
    typeof decoder === "object" &&
    decoder !== null &&
    "lengthDecoder" in decoder &&
    typeof decoder.lengthDecoder === "function"
  );
}

/** The part of yamux's streams that is missing from their TypeScript interface. */
interface Windowed {
  readonly recvWindow: number;
  readonly recvWindowCapacity: number;
  sendWindowUpdate: () => void;
}

/**
 * Makes a yamux stream send a window update only when half of the window is used. Otherwise yamux
 * sends one each time that data arrives, which costs a message, a system call and a wake-up of the
 * sender.
 */
export function rareWindowUpdates(stream: object): void {
  assertLoudly(isWindowed(stream), "@libp2p/yamux has the window that orch patches");
  const tell = stream.sendWindowUpdate.bind(stream);
  // The first update must always be sent, because it also opens the stream.
  let told = false;
  stream.sendWindowUpdate = () => {
    if (told && stream.recvWindowCapacity > stream.recvWindow / 2) return;
    told = true;
    tell();
  };
}

function isWindowed(stream: object): stream is Windowed {
  return (
    "recvWindow" in stream &&
    typeof stream.recvWindow === "number" &&
    "recvWindowCapacity" in stream &&
    typeof stream.recvWindowCapacity === "number" &&
    "sendWindowUpdate" in stream &&
    typeof stream.sendWindowUpdate === "function"
  );
}

/**
 * Also ends the process, with an uncaught error. libp2p catches the error that a connection throws,
 * so a patch that does not apply would look like a peer that does not answer.
 */
export function assertLoudly(applies: boolean, why: string): asserts applies {
  if (!applies) setImmediate(() => assert(false, why));
  assert(applies, why);
}
