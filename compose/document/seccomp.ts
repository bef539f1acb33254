import { HAS_STRAY, STRAY_HINT, strayLine } from "../../lib/typed-text.ts";
import { parseJson } from "../../lib/json.ts";
import type { ContentSources } from "./contents.ts";
import { type FileProblem, readText } from "./files.ts";
import { MAX_FILE_BYTES } from "./limits.ts";
import { absolutePath, type Base } from "./paths.ts";
import { textTree, type Tree, withEntries } from "./tree.ts";

const PROFILE_FILE = /^seccomp[:=](?!unconfined$|builtin$|\s*\{)(.+)$/s;

/**
 * Replaces the path of a seccomp profile with its content, because the engine does not accept a
 * path.
 */
export function withSeccomp(
  service: Tree,
  path: string,
  base: Base,
  { files, reading }: ContentSources,
): Tree {
  const filled = (item: Tree, index: number): readonly Tree[] => {
    const file = item.kind === "scalar" ? PROFILE_FILE.exec(String(item.value))?.[1] : undefined;
    if (file === undefined) return [item];
    const read = readText(files, absolutePath(file, base), MAX_FILE_BYTES);
    if (read.kind === "text" && isProfile(read.text))
      return [textTree(`seccomp=${compact(read.text)}`, item.at)];
    const { message, hint } = read.kind === "text" ? whyNoProfile(file, read.text) : read;
    reading.problems.add(`${path}.security_opt[${String(index)}]`, item.at, message, hint);
    return [];
  };
  return withEntries(service, (key, value) =>
    key === "security_opt" && value.kind === "list"
      ? { ...value, items: value.items.flatMap(filled) }
      : value,
  );
}

function whyNoProfile(file: string, text: string): Pick<FileProblem, "message" | "hint"> {
  const line = strayLine(text);
  if (line !== null) return { message: `line ${line} of ${file} ${HAS_STRAY}`, hint: STRAY_HINT };
  const hint = "It must contain an object in JSON.";
  return { message: `the file ${file} is not a seccomp profile`, hint };
}

function isProfile(text: string): boolean {
  try {
    const value = parseJson(text);
    return typeof value === "object" && value !== null && !Array.isArray(value);
  } catch {
    return false;
  }
}

/** Removes the blanks from JSON. `JSON.stringify` would change the 64-bit numbers of a profile. */
function compact(json: string): string {
  return json.replaceAll(/("(?:[^"\\]|\\.)*")|\s+/g, "$1");
}
