import { type Fault, fault, OrchError } from "./errors.ts";
import { parseJson } from "./json.ts";

/**
 * The messages of a channel, which is a two-way connection between a client and a task. Each
 * message is one frame of the Engine API's attach: the stream's number, three zeros, the length (4
 * bytes, big-endian) and the content. The streams 0, 1 and 2 are stdin, stdout and stderr. An empty
 * frame ends its stream. Stream 3 contains everything else, as JSON.
 */

/** The signals that a client may send to the command that it runs. */
export const CHANNEL_SIGNALS = [
  "SIGHUP",
  "SIGINT",
  "SIGQUIT",
  "SIGTERM",
  "SIGUSR1",
  "SIGUSR2",
] as const;
export type ChannelSignal = (typeof CHANNEL_SIGNALS)[number];

/** The size of a terminal in characters. */
export interface TerminalSize {
  readonly columns: number;
  readonly rows: number;
}

/** What a client sends to a task. */
export type ChannelInput =
  | { readonly kind: "stdin"; readonly data: Uint8Array }
  | { readonly kind: "stdin-end" }
  | ({ readonly kind: "resize" } & TerminalSize)
  | { readonly kind: "signal"; readonly signal: ChannelSignal };

/** What a task sends to a client. */
export type ChannelOutput =
  /** The first message. Nothing was read from the client before it. */
  | {
      readonly kind: "started";
      /** Whether the other end has a terminal, which combines stdout and stderr. */
      readonly hasTerminal: boolean;
      /**
       * For a copy: whether the path on the other end is a file or a folder. Null if it does not
       * exist.
       */
      readonly file: "file" | "folder" | null;
      /** The name that a copy must get, if its path is a link to something with another name. */
      readonly name?: string;
    }
  | { readonly kind: "stdout" | "stderr"; readonly data: Uint8Array }
  | { readonly kind: "stdout-end" }
  /** The last message, if everything went well. The code is 0 if no command was run. */
  | { readonly kind: "exit"; readonly code: number }
  /** The last message, if something failed. */
  | { readonly kind: "fault"; readonly fault: Fault };

/** The largest content that a sender puts into one frame. Receivers accept a little more. */
export const FRAME_BYTES = 64 << 10;
const HEAD_BYTES = 8;
const [STDIN, STDOUT, STDERR, CONTROL] = [0, 1, 2, 3];
const NOTHING = new Uint8Array();
const text = new TextEncoder();
const utf8 = new TextDecoder();

export function encodeInput(input: ChannelInput): Uint8Array {
  switch (input.kind) {
    case "stdin":
      return frame(STDIN, input.data);
    case "stdin-end":
      return frame(STDIN, NOTHING);
    case "resize":
    case "signal":
      return encodeControl(input);
  }
}

export function encodeOutput(output: ChannelOutput): Uint8Array {
  switch (output.kind) {
    case "stdout":
      return frame(STDOUT, output.data);
    case "stderr":
      return frame(STDERR, output.data);
    case "stdout-end":
      return frame(STDOUT, NOTHING);
    case "started":
    case "exit":
    case "fault":
      return encodeControl(output);
  }
}

/** Puts a value as JSON into a frame of stream 3. */
export function encodeControl(value: object): Uint8Array {
  return frame(CONTROL, text.encode(JSON.stringify(value)));
}

/** Reads what a client sent. Throws OrchError `invalid` if it is not a valid message. */
export function decodeInput(message: Uint8Array): ChannelInput {
  const { stream, data } = parts(message);
  if (stream === STDIN) return data.length === 0 ? { kind: "stdin-end" } : { kind: "stdin", data };
  const value = stream === CONTROL ? controlIn(data) : {};
  const { kind, columns, rows, signal } = value;
  if (kind === "resize" && isLength(columns) && isLength(rows)) return { kind, columns, rows };
  const known = CHANNEL_SIGNALS.find((name) => name === signal);
  if (kind === "signal" && known !== undefined) return { kind, signal: known };
  throw malformed("a client may send only stdin, a resize or a signal");
}

/** Reads the JSON in a frame of stream 3. Throws OrchError `invalid` if there is none. */
export function decodeControl(message: Uint8Array): Readonly<Record<string, unknown>> {
  const { stream, data } = parts(message);
  if (stream !== CONTROL) throw malformed("the first message must be on stream 3");
  return controlIn(data);
}

/**
 * Splits a message into its stream and its content. Throws OrchError `invalid` if its header does
 * not match.
 */
function parts(message: Uint8Array): { stream: number | undefined; data: Uint8Array } {
  const view = new DataView(message.buffer, message.byteOffset, message.byteLength);
  if (message.length < HEAD_BYTES || view.getUint32(4) !== message.length - HEAD_BYTES)
    throw malformed("each message must be one frame with its length");
  return { stream: message[0], data: message.subarray(HEAD_BYTES) };
}

/**
 * Reads what a node sent. `parse` gives the JSON of stream 3 its type. This type is not checked,
 * because the JSON comes from orch. Throws OrchError `invalid` if the message is not a frame.
 */
export function decodeOutput(
  message: Uint8Array,
  parse: (json: string) => ChannelOutput,
): ChannelOutput {
  const { stream, data } = parts(message);
  if (stream === STDERR) return { kind: "stderr", data };
  if (stream === STDOUT)
    return data.length === 0 ? { kind: "stdout-end" } : { kind: "stdout", data };
  return parse(utf8.decode(data));
}

function frame(stream: number | undefined, data: Uint8Array): Uint8Array {
  const message = new Uint8Array(HEAD_BYTES + data.length);
  message[0] = stream ?? 0;
  new DataView(message.buffer).setUint32(4, data.length);
  message.set(data, HEAD_BYTES);
  return message;
}

function controlIn(data: Uint8Array): Readonly<Record<string, unknown>> {
  try {
    const value = parseJson(utf8.decode(data));
    if (typeof value === "object" && value !== null) return { ...value };
  } catch {
    // The error below says what is expected.
  }
  throw malformed("a message on stream 3 must be a JSON object");
}

function isLength(value: unknown): value is number {
  return typeof value === "number" && Number.isInteger(value) && value > 0 && value < 65_536;
}

function malformed(why: string): OrchError {
  return new OrchError(
    fault(
      "invalid",
      `The channel received a wrong message: ${why}`,
      "docs/reference/api.md has the format.",
    ),
  );
}
