import { readFileSync } from "node:fs";
import { join } from "node:path";
import { replaceFile, syncFolder } from "../../io/files.ts";
import { DATA_FORMAT } from "../../lib/data-format.ts";
import { fault, OrchError } from "../../lib/errors.ts";
import { damaged, trying, USE_NEWER } from "./errors.ts";

/** The file that names the format of a data folder. An orch refuses a format that is too new. */
export const FORMAT_FILE = "format.json";

/** `version` is the version of orch that an older one names when it refuses the folder. */
export function formatText(format: number, version: string): string {
  return `${JSON.stringify({ format, createdBy: `orch ${version}` })}\n`;
}

/** Replaces the file durably, in one step. Rejects with the system's error. */
export async function writeFormat(path: string, format: number, version: string): Promise<void> {
  await replaceFile(join(path, FORMAT_FILE), formatText(format, version));
  await syncFolder(path);
}

export function readFormat(path: string): number {
  const text = trying(path, `cannot read ${FORMAT_FILE}`, () =>
    readFileSync(join(path, FORMAT_FILE), "utf8"),
  );
  let format: unknown = null;
  let createdBy: unknown = null;
  try {
    const content: unknown = JSON.parse(text);
    if (typeof content === "object" && content !== null) {
      format = "format" in content ? content.format : null;
      createdBy = "createdBy" in content ? content.createdBy : null;
    }
  } catch (error) {
    throw damaged(path, `${FORMAT_FILE} is not JSON`, error);
  }
  if (typeof format !== "number" || !Number.isInteger(format) || format < 1) {
    throw damaged(path, `${FORMAT_FILE} does not contain the number of a format`);
  }
  if (format > DATA_FORMAT) {
    throw new OrchError(
      fault(
        "data-newer",
        `The data folder ${path} has format ${format}, made by ${String(createdBy)}, but this orch reads only formats up to ${DATA_FORMAT}`,
        USE_NEWER,
        { dir: path, format, supported: DATA_FORMAT },
      ),
    );
  }
  return format;
}
