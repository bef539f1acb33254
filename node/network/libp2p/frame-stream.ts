import type { Connection, Stream } from "@libp2p/interface";
import { Uint8ArrayList } from "uint8arraylist";
import { allocate } from "../../../lib/bytes/byte-pool.ts";
import { rareWindowUpdates } from "./coalesced-noise.ts";

/**
 * The high and low water marks of a stream. Above HIGH_BYTES of unsent data, the writer must wait.
 * Above HIGH_BYTES of unhandled data, the other end must wait. Each resumes below LOW_BYTES.
 */
const HIGH_BYTES = 1 << 20;
const LOW_BYTES = 256 << 10;
/** The largest number of bytes that are passed to libp2p's multiplexer in one write. */
const WRITE_BYTES = 256 << 10;
/**
 * The size of a frame's header: the number of bytes that follow (4 bytes, big-endian), then the
 * frame's type (1 byte).
 */
export const HEAD_BYTES = 5;

export function frameHead(type: number, payload: Uint8Array): Uint8Array {
  const head = allocate(HEAD_BYTES);
  new DataView(head.buffer, head.byteOffset).setUint32(0, payload.byteLength + 1);
  head[4] = type;
  return head;
}

export class StreamLostError extends Error {
  override name = "StreamLostError";
}

/** The other end sent bytes that are not a valid frame. */
export class BadFrameError extends Error {
  override name = "BadFrameError";
}

export interface FrameHandlers {
  /**
   * Called with each complete frame. The handler may keep the payload. If it returns a promise, the
   * frame counts as unfinished until the promise settles. If too many bytes are unfinished, the
   * sender has to wait.
   */
  readonly onFrame: (type: number, payload: Uint8Array) => void | Promise<void>;
  /** Called once, when the stream can no longer be used. */
  readonly onClosed: (reason: Error) => void;
  /** Called when any bytes arrive, which shows that the other end is alive. */
  readonly onBytes?: (count: number) => void;
}

/**
 * Typed, length-prefixed frames over one libp2p stream, with back pressure in both directions. All
 * frames of one turn of the event loop are sent with one write. The caller must not change a
 * payload after passing it on.
 */
export class FrameStream {
  readonly #stream: Stream;
  readonly #handlers: FrameHandlers;
  readonly #maxFrameBytes: number;
  readonly #in = new Uint8ArrayList();
  readonly #out = new Uint8ArrayList();
  #need = -1;
  /** The total size of the frames whose handlers have not finished. */
  #busy = 0;
  #flushing = false;
  #dead: Error | undefined;
  #room: PromiseWithResolvers<void> | undefined;

  constructor(stream: Stream, maxFrameBytes: number, handlers: FrameHandlers) {
    rareWindowUpdates(stream);
    this.#stream = stream;
    this.#handlers = handlers;
    this.#maxFrameBytes = maxFrameBytes;
    // If the remote process dies, the `close` event has no error. Neither end ever half-closes, so
    // every close means that the stream is lost.
    stream.addEventListener("close", (event) =>
      this.#end(event.error ?? new StreamLostError("stream closed")),
    );
    stream.addEventListener("remoteCloseWrite", () =>
      this.abort(new StreamLostError("half closed")),
    );
    stream.addEventListener("message", (event) => this.#read(event.data));
    // The stream may have ended before these listeners were added. Report that asynchronously, so
    // that the constructor returns first.
    if (stream.status !== "open")
      queueMicrotask(() => this.#end(new StreamLostError(`stream is ${stream.status}`)));
  }

  get queuedBytes(): number {
    return this.#out.byteLength;
  }

  /**
   * Queues a frame, unless the queue would exceed `maxQueueBytes`. An empty queue accepts any frame
   * within the stream's size limit. Returns false if the frame was dropped.
   */
  offer(type: number, payload: Uint8Array, maxQueueBytes: number): boolean {
    if (this.#dead !== undefined || payload.byteLength + 1 > this.#maxFrameBytes) return false;
    const queued = this.#out.byteLength;
    if (queued > 0 && queued + HEAD_BYTES + payload.byteLength > maxQueueBytes) return false;
    this.#append(type, payload);
    return true;
  }

  /** Queues a frame, and resolves when the next one may follow. Rejects when the stream is lost. */
  async write(type: number, payload: Uint8Array): Promise<void> {
    if (this.#dead !== undefined) throw this.#dead;
    this.#append(type, payload);
    if (this.#out.byteLength <= HIGH_BYTES) return;
    this.#room ??= Promise.withResolvers<void>();
    await this.#room.promise;
  }

  abort(reason: Error): void {
    this.#end(reason);
    this.#stream.abort(reason);
  }

  #append(type: number, payload: Uint8Array): void {
    this.#out.append(frameHead(type, payload));
    if (payload.byteLength > 0) this.#out.append(payload);
    if (this.#flushing) return;
    this.#flushing = true;
    process.nextTick(() => void this.#flush());
  }

  async #flush(): Promise<void> {
    try {
      while (this.#out.byteLength > 0 && this.#dead === undefined) {
        const piece = this.#out.sublist(0, Math.min(this.#out.byteLength, WRITE_BYTES));
        this.#out.consume(piece.byteLength);
        // Send one array, because noise would encrypt and write each piece of a list separately,
        // which costs three times the CPU time.
        if (!this.#stream.send(piece.subarray())) await drained(this.#stream);
        if (this.#out.byteLength < LOW_BYTES) {
          this.#room?.resolve();
          this.#room = undefined;
        }
      }
    } catch (error) {
      this.abort(error instanceof Error ? error : new StreamLostError(String(error)));
    } finally {
      this.#flushing = false;
    }
  }

  #read(data: Uint8Array | Uint8ArrayList): void {
    this.#handlers.onBytes?.(data.byteLength);
    this.#in.append(data);
    while (this.#dead === undefined) {
      if (this.#need < 0) {
        if (this.#in.byteLength < 4) return;
        this.#need = this.#in.getUint32(0);
        this.#in.consume(4);
        if (this.#need < 1 || this.#need > this.#maxFrameBytes) {
          this.abort(new BadFrameError(`a frame of ${this.#need} bytes`));
          return;
        }
      }
      if (this.#in.byteLength < this.#need) return;
      // Copy the frame. A view would keep the socket's whole chunk in memory for as long as the
      // frame is used.
      const frame = this.#in.slice(0, this.#need);
      this.#in.consume(this.#need);
      this.#need = -1;
      const handled = this.#handlers.onFrame(frame[0] ?? 0, frame.subarray(1));
      if (handled !== undefined) this.#track(handled, frame.byteLength);
    }
  }

  #track(handled: Promise<void>, bytes: number): void {
    this.#busy += bytes;
    // Pause in a microtask, because this may run inside resume(), which first emits the buffered
    // data and then tells the multiplexer to continue. A pause() before that would be lost, and
    // libp2p would abort the stream at its read limit.
    if (this.#busy > HIGH_BYTES) {
      queueMicrotask(() => {
        if (this.#busy > HIGH_BYTES && this.#stream.readStatus === "readable") this.#stream.pause();
      });
    }
    const settled = (): void => {
      this.#busy -= bytes;
      if (this.#busy < LOW_BYTES && this.#stream.readStatus === "paused") this.#stream.resume();
    };
    handled.then(settled, settled);
  }

  #end(reason: Error): void {
    if (this.#dead !== undefined) return;
    this.#dead = reason;
    this.#room?.promise.catch(() => {});
    this.#room?.reject(reason);
    this.#out.consume(this.#out.byteLength);
    this.#in.consume(this.#in.byteLength);
    this.#handlers.onClosed(reason);
  }
}

/**
 * Resolves when the stream accepts data again. `stream.onDrain()` works only once per stream,
 * because its promise is never renewed.
 */
async function drained(stream: Stream): Promise<void> {
  while (stream.writableNeedsDrain) {
    await new Promise<void>((resolve, reject) => {
      const off = (): void => {
        stream.removeEventListener("drain", onDrain);
        stream.removeEventListener("close", onClose);
      };
      const onDrain = (): void => {
        off();
        resolve();
      };
      const onClose = (): void => {
        off();
        reject(new StreamLostError("closed while draining"));
      };
      stream.addEventListener("drain", onDrain);
      stream.addEventListener("close", onClose);
      if (stream.status !== "open") onClose();
    });
    // Wait until the stream has sent its own queue, which it does in a microtask after `drain`.
    await Promise.resolve();
  }
}

/**
 * Ends a connection at once, for the given reason. Never throws. libp2p's own `abort` throws if the
 * other end has just closed the connection. Without a catch, that error would end this process.
 */
export function hangUp(connection: Connection, reason: string | Error): void {
  try {
    connection.abort(typeof reason === "string" ? new StreamLostError(reason) : reason);
  } catch {
    // The connection is already closed.
  }
}
