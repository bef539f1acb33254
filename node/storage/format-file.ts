import { join } from "node:path";
import { syncFolder, writeSecret } from "./files.ts";

/** The file that names the format of a data folder. An orch refuses a format that is too new. */
export const FORMAT_FILE = "format.json";

/** `version` is the version of orch that an older one names when it refuses the folder. */
export function formatText(format: number, version: string): string {
  return `${JSON.stringify({ format, createdBy: `orch ${version}` })}\n`;
}

/** Replaces the file durably, in one step. Rejects with the system's error. */
export async function writeFormat(path: string, format: number, version: string): Promise<void> {
  await writeSecret(join(path, FORMAT_FILE), formatText(format, version));
  await syncFolder(path);
}
