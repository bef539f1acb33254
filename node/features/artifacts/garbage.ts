import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

/*
 * V8 frees dead buffers only when it collects for other reasons, or else with a full collection
 * after 64 MB. A transfer would cause several of those each second, and each would pause Raft. A
 * collection of the young objects takes a millisecond, and frees the same buffers.
 */

const EVERY_BYTES = 3 << 20;

let collect: NodeJS.GCFunction | undefined;
let waitingBytes = 0;

/** Call this when so many bytes have passed through buffers that are no longer needed. */
export function noteGarbage(bytes: number): void {
  waitingBytes += bytes;
  if (waitingBytes < EVERY_BYTES) return;
  waitingBytes = 0;
  if (collect === undefined) {
    setFlagsFromString("--expose-gc");
    collect = runInNewContext("gc");
  }
  collect?.({ type: "minor" });
}

export async function* withGarbage(chunks: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array> {
  for await (const chunk of chunks) {
    yield chunk;
    noteGarbage(chunk.length);
  }
}
