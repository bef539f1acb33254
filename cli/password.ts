import { readFileSync } from "node:fs";
import { messageOf } from "../lib/errors.ts";
import { HAS_STRAY, STRAY_HINT, strayLine } from "../lib/typed-text.ts";
import { usageError } from "./errors.ts";

/** Saving such a file in another encoding would change the key that earlier backups need. */
export const BACKUP_STRAY_HINT =
  "Use a new file in UTF-8. Keep this one unchanged, because it opens the backups that were made with it.";

/**
 * The password, passphrase or token in a result of `decodeText`, without the white space around it.
 * `file` is `-` for stdin. Throws OrchError `usage`, which never quotes the text.
 */
export function passwordIn(text: string, file: string, hint: string = STRAY_HINT): string {
  const line = strayLine(text);
  if (line === null) return text.trim();
  throw usageError(`Line ${line} of ${file === "-" ? "stdin" : file} ${HAS_STRAY}`, hint);
}

/** Reads a file, or stdin for `-`. Throws OrchError `usage`. */
export function readPasswordFile(file: string): Buffer {
  try {
    return readFileSync(file === "-" ? 0 : file);
  } catch (error) {
    throw usageError(`Cannot read ${file}: ${messageOf(error)}`, "", error);
  }
}
