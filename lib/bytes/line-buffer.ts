/**
 * The longest line of output that is kept in one piece, in characters. Longer lines are split, so
 * that output without line ends cannot use unlimited memory.
 */
export const MAX_LINE_CHARACTERS: number = 16 * 1024 * 1024;

/**
 * Assembles lines from a text that arrives in pieces. Takes linear time, however small the pieces
 * are.
 */
export class LineBuffer {
  #parts: string[] = [];
  #length = 0;

  /** The length of the last line, which has no line end yet. */
  get length(): number {
    return this.#length;
  }

  /** Adds a piece, and returns the lines that it completes, without their line ends. */
  add(piece: string): string[] {
    const lines = piece.split("\n");
    const rest = lines.pop() ?? "";
    const [first] = lines;
    if (first !== undefined) lines[0] = this.take() + first;
    if (rest !== "") {
      this.#parts.push(rest);
      this.#length += rest.length;
    }
    return lines;
  }

  /** Removes the last line, which has no line end, and returns it. */
  take(): string {
    const line = this.#parts.join("");
    this.#parts = [];
    this.#length = 0;
    return line;
  }
}

/**
 * Splits UTF-8 text that arrives in chunks into lines, without their line ends. A line ends with LF
 * or CRLF. The readline module would also split at U+2028 and U+2029, which JSON may contain.
 */
export class LineDecoder {
  readonly #decoder = new TextDecoder();
  readonly #buffer = new LineBuffer();

  /** The length of the last line, which has no line end yet. */
  get length(): number {
    return this.#buffer.length;
  }

  /** Adds a chunk, and returns the lines that it completes. */
  add(chunk: Uint8Array): string[] {
    return this.#buffer.add(this.#decoder.decode(chunk, { stream: true })).map(withoutReturn);
  }

  /** Returns the last line if it has no line end. */
  end(): string[] {
    return this.#buffer.length === 0 ? [] : [withoutReturn(this.#buffer.take())];
  }
}

function withoutReturn(line: string): string {
  return line.endsWith("\r") ? line.slice(0, -1) : line;
}
