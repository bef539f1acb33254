const ENCODER = new TextEncoder();
const BYTES = new Uint8Array(8192);
const WORDS = new DataView(BYTES.buffer);

/**
 * A hash over a sequence of texts. Replicas use it to check that they have seen the same texts in
 * the same order. It is fast but easy to forge, so don't use it for security.
 */
export class RollingHash {
  #a = 0x811c9dc5 | 0;
  #b = 0x9e3779b9 | 0;

  add(text: string): void {
    let a = this.#a;
    let b = this.#b;
    // This runs for every change of the state. Reading four bytes at a time is several times faster
    // than reading single characters.
    for (let rest = text; rest.length > 0;) {
      const { read, written } = ENCODER.encodeInto(rest, BYTES);
      for (let at = written; at % 4 !== 0; at++) BYTES[at] = 0;
      for (let at = 0; at < written; at += 4) {
        const word = WORDS.getInt32(at, true);
        a = Math.imul(a ^ word, 0x01000193);
        b = Math.imul((b << 5) ^ (b >>> 27) ^ word, 0x85ebca6b);
      }
      rest = read < rest.length ? rest.slice(read) : "";
    }
    // Without the length, "ab" and "c" would have the same hash as "a" and "bc".
    this.#a = Math.imul(a ^ text.length, 0xc2b2ae35 | 0) ^ (a >>> 15);
    this.#b = Math.imul(b ^ text.length, 0x27d4eb2f) ^ (b >>> 13);
  }

  /** Returns 53 bits of the hash as an integer. */
  number(): number {
    return (this.#a >>> 0) * 0x200000 + (this.#b >>> 11);
  }

  /**
   * Restores the state of the hash from a digest, so that hashing continues where the digest was
   * taken.
   */
  restore(digest: string): void {
    this.#a = Number.parseInt(digest.slice(0, 8), 16) | 0;
    this.#b = Number.parseInt(digest.slice(8), 16) | 0;
  }

  /** Returns the whole state of the hash as 16 hexadecimal digits. */
  digest(): string {
    return hex(this.#a) + hex(this.#b);
  }
}

export function hex(lane: number): string {
  return (lane >>> 0).toString(16).padStart(8, "0");
}
