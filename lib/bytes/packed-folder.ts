import { parseJson } from "../json.ts";

/**
 * A small folder as one text, so that it can travel as the content of a config. Subfolders are
 * listed too, because their modes may protect files, and empty subfolders may be mount points.
 */
export interface PackedFile {
  /** The path in the folder, such as `conf.d/site.conf`. */
  readonly path: string;
  readonly mode: number;
  /** The content in base64. Null for a folder. */
  readonly data: string | null;
}

/** Equal folders give equal texts, in whatever order the files are listed. */
export function packFolder(files: readonly PackedFile[]): string {
  const sorted = files.toSorted((a, b) => (a.path < b.path ? -1 : 1));
  return JSON.stringify(sorted.map(({ path, mode, data }) => ({ path, mode, data })));
}

/** Returns null if the text is not a packed folder, or if a path leads out of the folder. */
export function unpackFolder(text: string): readonly PackedFile[] | null {
  try {
    const value = parseJson(text);
    return Array.isArray(value) && value.every(isPackedFile) ? value : null;
  } catch {
    return null;
  }
}

function isPackedFile(value: unknown): value is PackedFile {
  if (typeof value !== "object" || value === null) return false;
  const [path, mode, data]: unknown[] = ["path", "mode", "data"].map((key) =>
    Reflect.get(value, key),
  );
  return (
    typeof path === "string" &&
    path.split("/").every((part) => !["", ".", ".."].includes(part) && !part.includes("\0")) &&
    typeof mode === "number" &&
    Number.isInteger(mode) &&
    (typeof data === "string" || data === null)
  );
}
