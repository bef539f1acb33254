import { expect, test } from "vitest";
import { splitLines } from "./streams.ts";

/** The lines of a text that arrives in chunks of `size` bytes. */
async function linesOf(text: string, size: number): Promise<string[]> {
  async function* chunks(): AsyncGenerator<Uint8Array> {
    const bytes = new TextEncoder().encode(text);
    for (let at = 0; at < bytes.length; at += size) yield bytes.subarray(at, at + size);
  }
  const lines: string[] = [];
  for await (const line of splitLines(chunks())) lines.push(line);
  return lines;
}

test.each([
  ["", []],
  ["a", ["a"]],
  ["a\n", ["a"]],
  ["a\n\nb", ["a", "", "b"]],
  ["a\r\nb\r\n", ["a", "b"]],
  ["a\r\nb\r", ["a", "b"]],
  // JSON contains these characters as they are: U+2028, U+2029, U+0085, and a lone carriage return.
  ['"\u2028\u2029\u0085"\n"\r"\n', ['"\u2028\u2029\u0085"', '"\r"']],
])("%j is split only at line feeds, however it arrives", async (text, expected) => {
  for (const size of [1, 2, 3, 100]) expect(await linesOf(text, size)).toEqual(expected);
});
