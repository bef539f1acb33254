import type { Socket } from "node:net";

/**
 * Joins everything that one turn of the event loop sends on a socket into one write. The load
 * generator and the nodes both use it.
 */
export class TurnWriter {
  readonly #socket: Socket;
  #parts: Buffer[] = [];

  constructor(socket: Socket) {
    this.#socket = socket;
  }

  add(bytes: Buffer): void {
    this.#parts.push(bytes);
    // If a promise callback adds the first bytes, all other ready callbacks run before the flush.
    // So their bytes go into the same write.
    if (this.#parts.length === 1) process.nextTick(() => this.#flush());
  }

  #flush(): void {
    const [only] = this.#parts;
    const bytes =
      this.#parts.length === 1 && only !== undefined ? only : Buffer.concat(this.#parts);
    this.#parts = [];
    if (!this.#socket.destroyed) this.#socket.write(bytes);
  }
}

/**
 * Splits a stream of bytes into messages. `take` returns the length of the first message, or 0 if
 * it is incomplete.
 */
export class Cutter {
  readonly #take: (bytes: Buffer) => number;
  #rest: Buffer = Buffer.alloc(0);

  constructor(take: (bytes: Buffer) => number) {
    this.#take = take;
  }

  push(chunk: Buffer): void {
    let bytes = this.#rest.length === 0 ? chunk : Buffer.concat([this.#rest, chunk]);
    while (bytes.length > 0) {
      const taken = this.#take(bytes);
      if (taken === 0) break;
      bytes = bytes.subarray(taken);
    }
    this.#rest = bytes;
  }
}
