import type { Duplex } from "node:stream";
import { noteGarbage } from "../../../../io/garbage.ts";
import type { FrameLink } from "./bulk.ts";
import type { Counters } from "../counters.ts";
import { type Frame, FrameInbox } from "../frame-inbox.ts";
import { BadFrameError, frameHead, HEAD_BYTES, StreamLostError } from "../frame-stream.ts";
import type { Limits } from "../network-limits.ts";
import { BULK_FRAME } from "../protocols.ts";

/** What each frame takes of the window beside its payload, so that tiny ones cannot pile up. */
const FRAME_COST_BYTES = 256;

/**
 * The frames of `FrameStream` on a plain socket. The reader gives credit for what it has taken. The
 * kernel's own window would let seconds of data queue up on a slow link, in front of Raft.
 */
export class SocketLink implements FrameLink {
  readonly #socket: Duplex;
  readonly #counters: Counters;
  readonly #windowBytes: number;
  readonly #maxPayloadBytes: number;
  readonly #inbox = new FrameInbox();
  readonly #gone = new AbortController();
  /** The start of the next frame, and its size as far as that is known. */
  #pieces: Buffer[] = [];
  #heldBytes = 0;
  #neededBytes: number = HEAD_BYTES;
  /** Sent, received and taken bytes for which no credit was given yet. */
  #sentBytes = 0;
  #receivedBytes = 0;
  #takenBytes = 0;
  #credit: PromiseWithResolvers<void> | undefined;

  constructor(socket: Duplex, limits: Limits, counters: Counters) {
    this.#socket = socket;
    this.#counters = counters;
    this.#windowBytes = limits.bulkWindowBytes;
    this.#maxPayloadBytes = Math.max(limits.bulkChunkBytes, limits.bulkRequestBytes);
    socket.on("data", (chunk: Buffer) => this.#read(chunk));
    socket.on("error", (error) => this.abort(error));
    socket.on("close", () => this.abort(new StreamLostError("connection closed")));
    socket.on("end", () => socket.destroy());
  }

  get gone(): AbortSignal {
    return this.#gone.signal;
  }

  async write(type: number, payload: Uint8Array): Promise<void> {
    this.gone.throwIfAborted();
    this.#sentBytes += payload.byteLength + FRAME_COST_BYTES;
    this.#send(type, payload);
    while (this.#sentBytes > this.#windowBytes) {
      this.gone.throwIfAborted();
      await (this.#credit ??= Promise.withResolvers()).promise;
    }
  }

  async next(signal: AbortSignal): Promise<Frame> {
    const frame = await this.#inbox.next(signal);
    this.#takenBytes += frame.payload.byteLength + FRAME_COST_BYTES;
    if (this.#takenBytes >= this.#windowBytes / 2 && !this.gone.aborted) {
      const credit = Buffer.alloc(4);
      credit.writeUInt32BE(this.#takenBytes);
      this.#receivedBytes -= this.#takenBytes;
      this.#takenBytes = 0;
      this.#send(BULK_FRAME.credit, credit);
    }
    return frame;
  }

  abort(reason: Error): void {
    if (this.gone.aborted) return;
    if (reason instanceof BadFrameError) this.#counters.badFrames++;
    this.#inbox.fail(reason);
    this.#gone.abort(reason);
    this.#credit?.resolve();
    this.#socket.destroy();
  }

  #send(type: number, payload: Uint8Array): void {
    // Only a peer that gives credit without reading lets the socket's queue grow so long.
    if (this.#socket.writableLength > 4 * (this.#windowBytes + this.#maxPayloadBytes))
      return this.abort(new BadFrameError("credit for bytes that were not read"));
    this.#socket.cork();
    this.#socket.write(frameHead(type, payload));
    this.#socket.write(payload);
    this.#socket.uncork();
  }

  #read(chunk: Buffer): void {
    this.#counters.bytesIn += chunk.length;
    noteGarbage(chunk.length);
    this.#pieces.push(chunk);
    this.#heldBytes += chunk.length;
    if (this.#heldBytes < this.#neededBytes) return;
    let rest = this.#pieces.length === 1 ? chunk : Buffer.concat(this.#pieces);
    for (this.#neededBytes = HEAD_BYTES; rest.length >= HEAD_BYTES && !this.gone.aborted;) {
      const payloadBytes = rest.readUInt32BE() - 1;
      if (payloadBytes < 0 || payloadBytes > this.#maxPayloadBytes)
        return this.abort(new BadFrameError(`a frame of ${payloadBytes + 1} bytes`));
      const end = HEAD_BYTES + payloadBytes;
      if (rest.length < end) {
        this.#neededBytes = end;
        break;
      }
      this.#take(rest.readUInt8(HEAD_BYTES - 1), rest.subarray(HEAD_BYTES, end));
      rest = rest.subarray(end);
    }
    [this.#pieces, this.#heldBytes] = [rest.length > 0 ? [rest] : [], rest.length];
  }

  #take(type: number, payload: Buffer): void {
    if (type === BULK_FRAME.credit && payload.length === 4) {
      this.#sentBytes -= payload.readUInt32BE();
      this.#credit?.resolve();
      this.#credit = undefined;
    } else if (this.#receivedBytes > this.#windowBytes) {
      this.abort(new BadFrameError("more bytes than the window allows"));
    } else {
      this.#receivedBytes += payload.length + FRAME_COST_BYTES;
      void this.#inbox.push(type, payload);
    }
  }
}
