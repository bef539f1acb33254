import type { Duplex } from "node:stream";
import { setImmediate as nextTurn } from "node:timers/promises";
import { closeWhenGone } from "../../socket.ts";
import { dockerError } from "../../../../compose/swarm/errors.ts";

/*
 * Finds the borders of HTTP/1 messages. The server of Node.js cannot be used here, because an
 * engine may turn any request into a raw two-way stream, even one without an Upgrade header.
 */

/** The same limit as Docker's. Filters and logins make heads long. */
const MAX_HEAD_BYTES = 1 << 20;
const MAX_HEAD_LINES = 1_000;
/** A connection then lets the event loop turn, so that a flood of short lines cannot delay Raft. */
const LINES_PER_TURN = 100;
/** More pieces of a body are joined, because a tiny piece needs far more memory than its bytes. */
const MAX_PIECES = 10_000;
const NEWLINE = 0x0a;
const HEADER = /^([\w!#$%&'*+.^`|~-]+):([\t -~\x80-\xff]*)$/;
/** `trim` would remove more than HTTP allows. */
const TRIMMED = /[^ \t](?:.*[^ \t])?/;

export interface Head {
  /** The request line or the status line. */
  readonly first: string;
  /** The header lines as they were sent. */
  readonly lines: readonly string[];
  /** By their names in lower case. */
  readonly headers: Readonly<Record<string, string>>;
}

/** The length of a body in bytes, or `chunked`. Infinity means that it ends with the connection. */
export type Framing = number | "chunked";

export interface BodyPiece {
  readonly bytes: Buffer;
  /** False for the sizes of chunks and for trailers. */
  readonly isContent: boolean;
}

/** The other side has closed the connection in the middle of a message. */
export class BrokenConnection extends Error {}

/** One end of a connection. It reads only as fast as its user, and has no time limits. */
export class HttpConnection {
  readonly socket: Duplex;
  #held: Buffer = Buffer.alloc(0);
  #changed = Promise.withResolvers<void>();
  #lines = 0;
  #hasEnded = false;

  constructor(socket: Duplex) {
    this.socket = socket;
    for (const event of ["readable", "end", "error", "close"]) {
      socket.on(event, () => {
        this.#changed.resolve();
        this.#changed = Promise.withResolvers();
      });
    }
  }

  /** Waits for the next byte without taking it. Returns false if no more bytes will come. */
  async hasMore(): Promise<boolean> {
    while (this.#held.length === 0) {
      const bytes: unknown = this.socket.read();
      if (Buffer.isBuffer(bytes)) this.#held = bytes;
      else if (this.socket.readableEnded || this.socket.destroyed) {
        if (!this.#hasEnded) closeWhenGone(this.socket);
        this.#hasEnded = true;
        return false;
      } else await this.#changed.promise;
    }
    return true;
  }

  /** Throws OrchError if the head is malformed or too long, or BrokenConnection. */
  async head(): Promise<Head> {
    const all: string[] = [];
    for (let leftBytes = MAX_HEAD_BYTES; ;) {
      const bytes = await this.#line(leftBytes);
      leftBytes -= bytes.length;
      const line = bytes.toString("latin1").replace(/\r?\n$/, "");
      if (line !== "") all.push(line);
      else if (all.length > 0) break;
      if (all.length > MAX_HEAD_LINES) throw dockerError(431, "there are too many headers");
    }
    const [first = "", ...lines] = all;
    const headers = new Map<string, string>();
    for (const line of lines) {
      const [, name, padded = ""] = HEADER.exec(line) ?? [];
      if (name === undefined) throw dockerError(400, "malformed HTTP header");
      const [value = ""] = TRIMMED.exec(padded) ?? [];
      const before = headers.get(name.toLowerCase());
      headers.set(name.toLowerCase(), (before === undefined ? "" : `${before}, `) + value);
    }
    return { first, lines, headers: Object.fromEntries(headers) };
  }

  /** Yields every byte of a body, and nothing of the next message. Throws like `head`. */
  async *body(framing: Framing): AsyncGenerator<BodyPiece> {
    if (framing === "chunked") {
      yield* this.#chunks();
      return;
    }
    for (let leftBytes = framing; leftBytes > 0;) {
      if (!(await this.hasMore())) {
        if (framing === Infinity) return;
        throw new BrokenConnection();
      }
      const bytes = this.#take(leftBytes);
      leftBytes -= bytes.length;
      yield { bytes, isContent: true };
    }
  }

  /** Reads the content of a body. Throws like `head`, also if it has more than `maxBytes`. */
  async content(framing: Framing, maxBytes: number): Promise<Buffer> {
    const pieces: Buffer[] = [];
    let leftBytes = maxBytes;
    for await (const { bytes, isContent } of this.body(framing)) {
      leftBytes -= bytes.length;
      if (leftBytes < 0) throw tooLarge(maxBytes);
      if (isContent) pieces.push(bytes);
      if (pieces.length > MAX_PIECES) pieces.push(Buffer.concat(pieces.splice(0)));
    }
    return Buffer.concat(pieces);
  }

  /** Resolves when the system has taken the bytes. Throws BrokenConnection. */
  async send(bytes: Uint8Array | string): Promise<void> {
    if (!this.socket.writable) throw new BrokenConnection();
    const error = await new Promise((resolve) => this.socket.write(bytes, resolve));
    if (error instanceof Error) throw new BrokenConnection();
  }

  /** `text` follows in the same write, so that the other side wakes only once. */
  sendHead(first: string, lines: readonly string[], text = ""): Promise<void> {
    const head = Buffer.from([first, ...lines, "", ""].join("\r\n"), "latin1");
    return this.send(Buffer.concat([head, Buffer.from(text)]));
  }

  async *#chunks(): AsyncGenerator<BodyPiece> {
    for (let isLast = false; !isLast;) {
      const bytes = await this.#line(MAX_HEAD_BYTES);
      const [, digits] = /^([\da-f]{1,12}) *(?:;.*)?\r\n$/i.exec(bytes.toString("latin1")) ?? [];
      if (digits === undefined) throw dockerError(400, "malformed chunked encoding");
      yield { bytes, isContent: false };
      const sizeBytes = Number.parseInt(digits, 16);
      isLast = sizeBytes === 0;
      yield* this.body(sizeBytes);
      for (let isEmpty = false; !isEmpty;) {
        const line = await this.#line(MAX_HEAD_BYTES);
        const text = line.toString("latin1");
        isEmpty = text === "\r\n";
        const isTrailer = isLast && /^[\w-]+:.*\r\n$/.test(text);
        if (!isEmpty && !isTrailer) throw dockerError(400, "malformed chunked encoding");
        yield { bytes: line, isContent: false };
      }
    }
  }

  /** Returns a line with its line end. */
  async #line(maxBytes: number): Promise<Buffer> {
    if (++this.#lines % LINES_PER_TURN === 0) await nextTurn();
    const pieces: Buffer[] = [];
    for (let leftBytes = maxBytes; pieces.at(-1)?.at(-1) !== NEWLINE;) {
      if (!(await this.hasMore())) throw new BrokenConnection();
      const piece = this.#take(this.#held.indexOf(NEWLINE) + 1 || Infinity);
      leftBytes -= piece.length;
      if (leftBytes < 0) throw dockerError(431, "the headers are too large");
      pieces.push(piece);
    }
    return Buffer.concat(pieces);
  }

  #take(maxBytes: number): Buffer {
    const taken = this.#held.subarray(0, Math.min(maxBytes, this.#held.length));
    this.#held = this.#held.subarray(taken.length);
    return taken;
  }
}

/**
 * Returns null if the head names no length. Throws OrchError if the length is ambiguous, because
 * the engine might then take a part of the body for another request.
 */
export function framingOf({ headers, first }: Head): Framing | null {
  const { "content-length": length, "transfer-encoding": encoding } = headers;
  if (length === undefined && encoding === undefined) return null;
  if (encoding === undefined && /^\d{1,15}$/.test(length ?? "")) return Number(length);
  const isChunked = encoding?.toLowerCase() === "chunked" && !first.endsWith("HTTP/1.0");
  if (isChunked && length === undefined) return "chunked";
  throw dockerError(400, "invalid Content-Length or Transfer-Encoding");
}

export function tooLarge(maxBytes: number): Error {
  return dockerError(413, `the body is larger than ${maxBytes} bytes`);
}

export function statusOf({ first }: Head): number {
  return Number(first.split(" ")[1]);
}

export function answerFraming(method: string, answer: Head): Framing {
  const status = statusOf(answer);
  if (status === 101) return Infinity;
  if (method === "HEAD" || status === 204 || status === 304) return 0;
  return framingOf(answer) ?? Infinity;
}

/** Whether the connection ends after this message, or after its answer. */
export function isLastMessage({ first, headers }: Head): boolean {
  return /^HTTP\/1\.0|HTTP\/1\.0$/.test(first) || /\bclose\b/i.test(headers["connection"] ?? "");
}
