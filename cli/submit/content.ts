import { createReadStream } from "node:fs";
import { codeOf, messageOf, OrchError } from "../../lib/errors.ts";
import { type ConfigKind, configTooLarge, maxBytesOf } from "../../state/config-content.ts";
import { usageError } from "../errors.ts";

/**
 * Reads the content of a config or secret from a file, or from stdin for `-`. Stops reading when it
 * is too large. Throws OrchError.
 */
export async function readContent(
  kind: ConfigKind,
  name: string,
  file: string,
): Promise<Uint8Array> {
  const source: AsyncIterable<Buffer> = file === "-" ? process.stdin : createReadStream(file);
  const chunks: Buffer[] = [];
  let bytes = 0;
  try {
    for await (const chunk of source) {
      chunks.push(chunk);
      bytes += chunk.length;
      if (bytes > maxBytesOf(kind)) break;
    }
  } catch (error) {
    throw unreadable(file, error);
  }
  if (bytes > maxBytesOf(kind)) throw new OrchError(configTooLarge(kind, name));
  return Buffer.concat(chunks);
}

const REASONS: Readonly<Record<string, string>> = {
  ENOENT: "the file does not exist",
  EISDIR: "this is a folder",
  EACCES: "you may not read this file",
};

function unreadable(file: string, error: unknown): OrchError {
  const reason = REASONS[codeOf(error) ?? ""] ?? messageOf(error);
  return usageError(`Cannot read ${file}: ${reason}`, "", error);
}
