import { suggest } from "../../lib/suggest.ts";
import type { Position, Reading } from "./problem.ts";
import { quote } from "./tree.ts";

/** The short notation of a volume, `source:target:options`, in its parts. */
export interface ShortMount {
  /** Null for an anonymous volume. */
  readonly source: string | null;
  readonly target: string;
  readonly options: readonly string[];
}

/** Splits the short notation of a volume. Returns null if it has a wrong number of parts. */
export function splitMount(text: string): ShortMount | null {
  const [first = "", target, options, ...more] = text.split(":");
  if (more.length > 0 || first === "") return null;
  if (target === undefined) return { source: null, target: first, options: [] };
  return { source: first, target, options: options === undefined ? [] : options.split(",") };
}

/** Whether the source of a mount is a path that is relative to the file or to the home folder. */
export function isRelativePath(source: string): boolean {
  return source.startsWith(".") || source.startsWith("~");
}

export const PROPAGATIONS = [
  "private",
  "rprivate",
  "shared",
  "rshared",
  "slave",
  "rslave",
] as const;
/** Docker for macOS once had these options. Now they change nothing. */
export const CONSISTENCIES = ["consistent", "cached", "delegated", "default"] as const;
const OPTIONS: readonly string[] = [
  "ro",
  "rw",
  "z",
  "Z",
  "nocopy",
  ...PROPAGATIONS,
  ...CONSISTENCIES,
];

/** Warns about the options that do not exist. Docker Compose ignores them without a word. */
export function noteUnknownOptions(
  options: readonly string[],
  { path, at }: { readonly path: string; readonly at: Position },
  reading: Reading,
): void {
  for (const option of options) {
    if (option === "" || OPTIONS.includes(option)) continue;
    const effect = options.includes("ro") ? "" : ", so the mount is writable";
    const message = `the option ${quote(option)} does not exist and is ignored${effect}`;
    const meant = meantOptions(option);
    const hint =
      meant === null ? `Valid options: ${OPTIONS.join(", ")}.` : `Did you mean ${meant}?`;
    reading.warnings.add(path, at, message, hint);
  }
}

/** Corrects a missing comma, a space, the case, or a few letters. */
function meantOptions(option: string): string | null {
  const word = option.replaceAll(/[^A-Za-z]/g, "");
  if (OPTIONS.includes(word)) return word;
  if (/^readonly$/i.test(word)) return "ro";
  for (const first of OPTIONS) {
    const rest = word.slice(first.length);
    if (word.startsWith(first) && OPTIONS.includes(rest)) return `${first},${rest}`;
  }
  return suggest(word, OPTIONS);
}
