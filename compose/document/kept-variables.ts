import { createHash } from "node:crypto";
import { posix } from "node:path";
import type { Files, StandIn } from "./files.ts";
import type { Variables } from "./variables.ts";

/* Puts the variables that the cluster keeps for a job over the files of its caller. */

export interface KeptVariables {
  /** `file` is the path of an env file, from the project's folder. */
  readonly variables: readonly Readonly<Record<"file" | "name" | "value", string>>[];
  /** The files that the variables replace. They only add to any other one. */
  readonly imported: readonly { readonly file: string; readonly isRaw: boolean }[];
}

/** The file whose variables fill `${…}`. */
export const DOTENV = ".env";

export function valuesOf({ variables }: KeptVariables, file: string): Variables {
  return Object.fromEntries(
    variables.flatMap((it) => (it.file === file ? [[it.name, it.value]] : [])),
  );
}

/** `folder` is the project's. With `prefersLocal`, a file that the caller has stays as it is. */
export function withStandIns(
  files: Files,
  folder: string,
  kept: KeptVariables,
  prefersLocal = false,
): Files {
  const standIn = (path: string): StandIn | null => {
    const file = posix.relative(folder, path);
    const [values, imported] = [valuesOf(kept, file), kept.imported.find((it) => it.file === file)];
    if (imported === undefined && Object.keys(values).length === 0) return null;
    if (prefersLocal && files.read(path, 0).kind === "file") return null;
    return { values, imported: imported === undefined ? null : imported.isRaw ? "raw" : "dotenv" };
  };
  return { ...files, standIn };
}

/** Stands in the stored files for a value that only a build has used. */
export function placeholderOf(value: string): string {
  return `hidden-${createHash("sha256").update(value).digest("hex").slice(0, 16)}`;
}

/** Puts back the hidden values that the cluster has got since, so that they count as no change. */
export function revealed(stored: Variables, kept: KeptVariables): Variables {
  const known = Object.entries(valuesOf(kept, DOTENV)).filter(
    ([name, value]) => stored[name] === placeholderOf(value),
  );
  return { ...stored, ...Object.fromEntries(known) };
}
