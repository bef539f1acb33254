import { isUtf8 } from "node:buffer";
import { decodeText } from "../../../../lib/typed-text.ts";
import type { Config } from "../../../../state/configs/config.ts";

/**
 * The text of a stored secret with logins. Releases up to 0.4.0 accepted lines in Windows-1252, so
 * these are converted whenever such a secret is opened. The secret itself keeps its bytes, because
 * tasks may mount it too.
 */
export function storedLogins(bytes: Uint8Array, { isTextStrict }: Config): string {
  // Logins in UTF-16 always have a zero byte.
  if (isTextStrict === true || bytes.includes(0)) return decodeText(bytes);
  const lines = Buffer.from(bytes).toString("latin1").split("\n");
  return lines
    .map((line) => Buffer.from(line, "latin1"))
    .map((line) => new TextDecoder(isUtf8(line) ? "utf-8" : "windows-1252").decode(line))
    .join("\n");
}
