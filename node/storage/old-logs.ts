import { readdirSync } from "node:fs";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { unwritable } from "./errors.ts";

export const FORMAT_1_FOLDER = "format-1";
/** The name prefix of the subfolders with old logs. */
export const ASIDE = "old-log-";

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
