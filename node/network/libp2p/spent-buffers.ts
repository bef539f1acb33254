import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

/*
 * libp2p copies each byte into several short-lived buffers. They lie outside of V8's heap, so V8
 * lets 64 MiB of them pile up and then collects the whole heap. That takes more than half of the
 * processor time of a long transfer. A collection of only the young objects frees them as well.
 */

const COLLECT_BYTES = 2 << 20;

let spentBytes = 0;
let collect: unknown;

/** Call this for each chunk of a transfer that was sent or received. */
export function noteSpent(bytes: number): void {
  spentBytes += bytes;
  if (spentBytes < COLLECT_BYTES) return;
  spentBytes = 0;
  if (collect === undefined) {
    // Only a context that is made after this flag has the function.
    setFlagsFromString("--expose-gc");
    collect = runInNewContext("globalThis.gc ?? null");
    setFlagsFromString("--no-expose-gc");
  }
  if (typeof collect === "function") collect({ type: "minor" });
}
