import { existsSync, readdirSync } from "node:fs";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { unwritable } from "./errors.ts";
import { SEALING_KEY_FILE } from "./layout.ts";

export const FORMAT_1_FOLDER = "format-1";
/** The name prefix of the subfolders with old logs. */
export const ASIDE = "old-log-";

/** The path of an old log that has a sealing key beside it, if the data folder has one. */
export function oldLogWithKey(path: string): string | undefined {
  return readdirSync(path)
    .filter((name) => name.startsWith(ASIDE))
    .map((name) => join(path, name))
    .find((folder) => existsSync(join(folder, SEALING_KEY_FILE)));
}

/** Deletes the logs that nothing reads any more. Rejects with OrchError data-unwritable. */
export async function removeOldLogs(path: string): Promise<void> {
  try {
    for (const name of readdirSync(path)) {
      if (name.startsWith(ASIDE) || name === FORMAT_1_FOLDER)
        await rm(join(path, name), { recursive: true, force: true });
    }
  } catch (error) {
    throw unwritable(path, "cannot delete an old log", error);
  }
}
