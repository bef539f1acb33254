import { isUtf8 } from "node:buffer";

/** Turns the bytes of a file into text, in the encodings that editors use. */

interface DecodedText {
  readonly text: string;
  /** The lines that are not UTF-8, counted from 1. They were read as Windows-1252. */
  readonly guessedLines: readonly number[];
}

/** Returns the bytes as text, or null if they are no UTF-8 text or have NUL characters. */
export function textOf(bytes: Uint8Array): string | null {
  return strictText(bytes, "utf-8");
}

/** Reads UTF-8, UTF-16 with a byte order mark, and Windows-1252. Returns null for binary data. */
export function decodeText(bytes: Uint8Array): DecodedText | null {
  const mark = Buffer.from(bytes.subarray(0, 2)).toString("hex");
  const encoding = { fffe: "utf-16le", feff: "utf-16be" }[mark] ?? "utf-8";
  const text = strictText(bytes, encoding);
  if (text !== null) return { text, guessedLines: [] };
  if (encoding !== "utf-8" || bytes.includes(0)) return null;
  // Each line is decoded by itself, because two editors may have written to one file.
  const guessedLines: number[] = [];
  const lines = Buffer.from(bytes)
    .toString("latin1")
    .split("\n")
    .map((line, index) => {
      const ofLine = Buffer.from(line, "latin1");
      if (isUtf8(ofLine)) return ofLine.toString();
      guessedLines.push(index + 1);
      return new TextDecoder("windows-1252").decode(ofLine);
    });
  return { text: lines.join("\n"), guessedLines };
}

function strictText(bytes: Uint8Array, encoding: string): string | null {
  try {
    const text = new TextDecoder(encoding, { fatal: true, ignoreBOM: true }).decode(bytes);
    return text.includes("\0") ? null : text;
  } catch {
    return null;
  }
}
