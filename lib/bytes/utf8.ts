import { type Allocate, allocate } from "./byte-pool.ts";

const ENCODER = new TextEncoder();
const DECODER = new TextDecoder("utf-8", { fatal: true });

/** Returns a text in UTF-8. The result may share its buffer: see byte-pool.ts. */
export function utf8Bytes(text: string, pool: Allocate = allocate): Uint8Array {
  // Most texts are ASCII, and have one byte for each character. For the short id in each Raft
  // message, the pool is five times as fast as `encode`, which allocates a buffer.
  const bytes = pool(text.length);
  return ENCODER.encodeInto(text, bytes).read === text.length ? bytes : ENCODER.encode(text);
}

/** Throws TypeError if the bytes are not valid UTF-8. */
export function utf8Text(bytes: Uint8Array): string {
  return DECODER.decode(bytes);
}
