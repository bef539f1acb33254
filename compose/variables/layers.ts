import { createHash } from "node:crypto";
import { posix } from "node:path";
import type { KeptVariables, Source } from "../../contract/jobs/variables.ts";
import type { Files, StandIn } from "../document/files.ts";
import type { Variables } from "../document/variables.ts";

/* Puts the variables that the cluster keeps for a job over the files of its caller. */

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
export function revealed(source: Source, kept: KeptVariables): Source {
  const known = Object.entries(valuesOf(kept, DOTENV)).filter(
    ([name, value]) => source.variables[name] === placeholderOf(value),
  );
  return { ...source, variables: { ...source.variables, ...Object.fromEntries(known) } };
}
