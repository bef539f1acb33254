import { orNull } from "./errors.ts";

/* Turns what a person has typed or saved into text. No encoding is guessed. */

/** Stands for bytes that cannot be decoded. No typed value may have this character. */
export const STRAY = "\0";
/** Continues a sentence about a line or a value. */
export const HAS_STRAY = "has bytes that are not text in UTF-8";
export const STRAY_HINT =
  "It may be in another encoding, such as Windows-1252. Save it as UTF-8, or as UTF-16 with a byte order mark.";

/**
 * Decodes UTF-8, or UTF-16 if a byte order mark says so, and drops the mark. Other bytes become
 * `STRAY`, so that a parser can skip them in a comment. The caller must refuse them in a value.
 */
export function decodeText(bytes: Uint8Array): string {
  const encoding = { "255,254": "utf-16le", "254,255": "utf-16be" }[bytes.subarray(0, 2).join()];
  return (
    orNull(() => new TextDecoder(encoding, { fatal: true }).decode(bytes)) ??
    new TextDecoder(encoding).decode(bytes).replaceAll("\uFFFD", STRAY)
  );
}

/** The first line that has a `STRAY`, counted from 1. Null if there is none. */
export function strayLine(text: string): number | null {
  const at = text.indexOf(STRAY);
  return at === -1 ? null : text.slice(0, at).split(/\r\n?|\n/).length;
}
