import { once } from "node:events";
import type { Writable } from "node:stream";
import { LineDecoder } from "../lib/bytes/line-buffer.ts";

/** Splits a stream of UTF-8 text into lines, without their line ends. */
export async function* splitLines(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<string> {
  const lines = new LineDecoder();
  for await (const chunk of chunks) yield* lines.add(chunk);
  yield* lines.end();
}

/** Waits until a stream accepts data again. Also ends if the stream closes or fails. */
export async function drained(stream: Writable): Promise<void> {
  const over = new AbortController();
  const { signal } = over;
  const events = [once(stream, "drain", { signal }), once(stream, "close", { signal })];
  await Promise.race(events).catch(() => undefined);
  over.abort();
}
