import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

/*
 * Buffers lie outside of V8's heap, so V8 lets dead ones pile up and then collects the whole heap.
 * A transfer would cause several of those collections each second, and each would pause Raft. A
 * collection of the young objects takes a millisecond, and frees the same buffers.
 */

/** A buffer that outlives two collections becomes old, so this is more than the pieces in use. */
const EVERY_BYTES = 12 << 20;

let collect: NodeJS.GCFunction | undefined;
let waitingBytes = 0;

/** Call this when so many bytes have passed through buffers that are no longer needed. */
export function noteGarbage(bytes: number): void {
  waitingBytes += bytes;
  if (waitingBytes < EVERY_BYTES) return;
  waitingBytes = 0;
  if (collect === undefined) {
    // Only a context that is made after this flag has the function.
    setFlagsFromString("--expose-gc");
    collect = runInNewContext("gc");
    setFlagsFromString("--no-expose-gc");
  }
  collect?.({ type: "minor" });
}

export async function* withGarbage(chunks: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array> {
  for await (const chunk of chunks) {
    yield chunk;
    noteGarbage(chunk.length);
  }
}
