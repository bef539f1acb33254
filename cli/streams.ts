import { LineDecoder } from "../lib/line-buffer.ts";

/** Splits a stream of UTF-8 text into lines, without their line ends. */
export async function* splitLines(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<string> {
  const lines = new LineDecoder();
  for await (const chunk of chunks) yield* lines.add(chunk);
  yield* lines.end();
}
