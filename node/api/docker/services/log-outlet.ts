/** Writers wait while this much output waits for the client. */
const MAX_BYTES = 256 * 1024;

/** Joins the output of many tasks for one client. */
export class LogOutlet {
  #pieces: Uint8Array[] = [];
  #bytes = 0;
  #isClosed = false;
  #filled = Promise.withResolvers<void>();
  #taken = Promise.withResolvers<void>();

  write(piece: Uint8Array): void {
    if (this.#isClosed) return;
    if (this.#pieces.length === 0) setImmediate(this.#filled.resolve);
    this.#pieces.push(piece);
    this.#bytes += piece.length;
  }

  /** Null if there is room. Otherwise resolves when there is, or when the outlet is closed. */
  room(): Promise<void> | null {
    return this.#isClosed || this.#bytes < MAX_BYTES ? null : this.#taken.promise;
  }

  close(): void {
    this.#isClosed = true;
    this.#filled.resolve();
    this.#taken.resolve();
  }

  /** Yields everything that is written before `close`. */
  async *read(): AsyncGenerator<Uint8Array> {
    while (!this.#isClosed || this.#bytes > 0) {
      await this.#filled.promise;
      const joined = Buffer.concat(this.#pieces);
      this.#pieces = [];
      this.#bytes = 0;
      this.#taken.resolve();
      this.#filled = Promise.withResolvers();
      this.#taken = Promise.withResolvers();
      if (joined.length > 0) yield joined;
    }
  }
}
