import { isUtf8 } from "node:buffer";

/** Returns the content of a config or secret as a text with exactly these bytes, or null. */
export function textOf(bytes: Uint8Array): string | null {
  return isUtf8(bytes) && !bytes.includes(0) ? Buffer.from(bytes).toString() : null;
}
