/** The C library maps a buffer of this size by itself, and so gives it back when it is freed. */
const POOL_BYTES = 128 * 1024;
const MAX_POOLED_BYTES = 4 * 1024;

/** Returns bytes that are all zero. No byte is handed out twice. */
export type Allocate = (length: number) => Uint8Array;

/**
 * Makes a pool whose small arrays share a buffer, because a buffer of its own costs more than
 * encoding a log entry. An array keeps its whole buffer in memory, so arrays that stay for long
 * need a pool of their own.
 */
function bytePool(): Allocate {
  let pool = new ArrayBuffer(POOL_BYTES);
  let usedBytes = 0;
  return (length) => {
    if (length > MAX_POOLED_BYTES) return new Uint8Array(length);
    if (usedBytes + length > POOL_BYTES) {
      pool = new ArrayBuffer(POOL_BYTES);
      usedBytes = 0;
    }
    usedBytes += length;
    return new Uint8Array(pool, usedBytes - length, length);
  };
}

/** The pool for bytes that are sent or written, and then dropped. */
export const allocate: Allocate = bytePool();

/** The pool for the data of log entries. */
export const allocateForLog: Allocate = bytePool();
