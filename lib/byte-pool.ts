const POOL_BYTES = 32 * 1024;
const MAX_POOLED_BYTES = POOL_BYTES / 8;

let pool = new ArrayBuffer(POOL_BYTES);
let usedBytes = 0;

/**
 * Returns bytes that are all zero. Small arrays share a buffer, because a buffer of its own costs
 * more than encoding a log entry. No byte is handed out twice. An array keeps its whole buffer in
 * memory, so copy what must stay for long.
 */
export function allocate(length: number): Uint8Array {
  if (length > MAX_POOLED_BYTES) return new Uint8Array(length);
  if (usedBytes + length > POOL_BYTES) {
    pool = new ArrayBuffer(POOL_BYTES);
    usedBytes = 0;
  }
  usedBytes += length;
  return new Uint8Array(pool, usedBytes - length, length);
}
