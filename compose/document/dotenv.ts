import { HAS_STRAY, STRAY_HINT, strayLine } from "../../lib/typed-text.ts";
import { interpolate } from "./interpolate.ts";
import { MAX_EXPANDED_CHARACTERS } from "./limits.ts";
import type { Position, Reading } from "./problem.ts";
import { quote } from "./tree.ts";
import { valueOf, type Variables } from "./variables.ts";

/** A variable of an env file, with the position of its name. */
export interface EnvSetting {
  readonly value: string;
  readonly at: Position;
}

/**
 * Parses an env file by the rules of Docker Compose. Values can have quotes, several lines,
 * comments and variables. A variable gets its value from `outer`, or else from the lines above. A
 * name without a value is set only if `outer` has it. Returns the last value of each name.
 */
export function parseEnvFile(
  text: string,
  file: string,
  outer: Variables,
  reading: Reading,
): ReadonlyMap<string, EnvSetting> {
  return new EnvParser(text, file, outer, reading).parse();
}

export interface EnvFileText {
  /** The name of the file, for messages. */
  readonly name: string;
  readonly text: string;
}

/**
 * Merges `outer` with the variables of env files such as `.env`. `outer` takes precedence, and
 * later files override earlier ones.
 */
export function withEnvFiles(
  files: readonly EnvFileText[],
  outer: Variables,
  reading: Reading,
): Variables {
  let found: Variables = {};
  for (const { name, text } of files) {
    const settings = parseEnvFile(text, name, { ...found, ...outer }, reading);
    const values = [...settings].map(([key, { value }]) => [key, value] as const);
    found = { ...found, ...Object.fromEntries(values) };
  }
  return { ...found, ...outer };
}

/**
 * Parses an env file with `format: raw`: each line is `KEY=value`, and everything after the first
 * `=` is the value.
 */
export function parseRawEnvFile(
  text: string,
  file: string,
  outer: Variables,
  reading: Reading,
): ReadonlyMap<string, EnvSetting> {
  const settings = new Map<string, EnvSetting>();
  for (const [index, line] of text.split(/\r?\n/).entries()) {
    const content = line.trimStart();
    if (content === "" || content.startsWith("#")) continue;
    const at = { file, line: index + 1, column: 1 };
    if (refuseStray(content, "", at, reading)) continue;
    const split = content.indexOf("=");
    const name = split === -1 ? content : content.slice(0, split);
    const value = split === -1 ? valueOf(outer, name) : content.slice(split + 1);
    if (value !== null) settings.set(name, { value, at });
  }
  return settings;
}

/** Returns whether a text that begins at `at` has bytes that could not be decoded. */
function refuseStray(text: string, name: string, at: Position, { problems }: Reading): boolean {
  const line = strayLine(text);
  if (line !== null)
    problems.add(name, { ...at, line: at.line + line - 1 }, `this line ${HAS_STRAY}`, STRAY_HINT);
  return line !== null;
}

/** Everything between two settings: spaces, empty lines and comments. */
const BETWEEN = /(?:\s|#[^\n]*)*/y;
const NAME = /(?:export[^\S\n]+)?([\p{L}\p{N}_.\-[\]]*)[^\S\n]*/uy;
const PLAIN = /[^\n]*/y;
const QUOTED = /"((?:[^"\\]|\\[^])*)"|'((?:[^'\\]|\\[^])*)'/y;
const SPACES = /[^\S\n]*/y;

/** What a backslash and a letter mean in double quotes. Other letters keep their backslash. */
const ESCAPES: ReadonlyMap<string, string> = new Map([
  ["a", "\u0007"],
  ["b", "\b"],
  ["f", "\f"],
  ["n", "\n"],
  ["r", "\r"],
  ["t", "\t"],
  ["v", "\v"],
  ['"', '"'],
  ["\\", "\\"],
  // A doubled dollar sign begins no variable.
  ["$", "$$"],
]);

class EnvParser {
  readonly #text: string;
  readonly #file: string;
  readonly #outer: Variables;
  readonly #reading: Reading;
  readonly #settings = new Map<string, EnvSetting>();
  /** The variables that a value can use. */
  readonly #known: Record<string, string>;
  #position = 0;
  #line = 1;
  #lineStart = 0;

  constructor(text: string, file: string, outer: Variables, reading: Reading) {
    this.#text = text;
    this.#file = file;
    this.#outer = outer;
    this.#reading = reading;
    this.#known = { ...outer };
  }

  parse(): ReadonlyMap<string, EnvSetting> {
    for (;;) {
      this.#take(BETWEEN);
      if (this.#position >= this.#text.length) return this.#settings;
      const at = this.#at();
      const name = this.#take(NAME)?.[1] ?? "";
      const next = this.#text[this.#position] ?? "\n";
      if (next === "\n") {
        const value = valueOf(this.#outer, name);
        if (value !== null) this.#set(name, value, at);
      } else if (next === "=" || next === ":") {
        this.#position += 1;
        const value = this.#value(name, at);
        if (value === null) return this.#settings;
        this.#set(name, value, at);
      } else {
        if (refuseStray(next, "", at, this.#reading)) return this.#settings;
        const hint = "Write KEY=value. A value with text after its quotes needs quotes around all.";
        this.#refuse(name, this.#at(), `there is ${quote(next)} in the name of a variable`, hint);
        return this.#settings;
      }
    }
  }

  #set(name: string, value: string, at: Position): void {
    this.#settings.set(name, { value, at });
    if (valueOf(this.#outer, name) === null) this.#known[name] = value;
  }

  /** Reads the value after the `=`. Returns null if its quotes have no end. */
  #value(name: string, at: Position): string | null {
    this.#take(SPACES);
    const quoteMark = this.#text[this.#position];
    if (quoteMark !== '"' && quoteMark !== "'") {
      const line = this.#take(PLAIN)?.[0] ?? "";
      const plain = (line.split(" #", 1)[0] ?? "").trimEnd();
      if (refuseStray(plain, name, at, this.#reading)) return "";
      return this.#replaceVariables(name, plain, at);
    }
    const quoted = this.#take(QUOTED);
    if (quoted === null) {
      const hint = `Add the second ${quoteMark}.`;
      this.#refuse(name, this.#at(), "the quotes have no end", hint);
      return null;
    }
    if (refuseStray(quoted[0], name, at, this.#reading)) return "";
    const [, double, single = ""] = quoted;
    if (double === undefined) return single.replaceAll("\\'", "'");
    const unescaped = double.replaceAll(
      /\\([^])/g,
      (all, letter: string) => ESCAPES.get(letter) ?? all,
    );
    return this.#replaceVariables(name, unescaped, at);
  }

  #replaceVariables(name: string, text: string, at: Position): string {
    const result = interpolate(text, this.#known, MAX_EXPANDED_CHARACTERS);
    if (result.kind === "done") {
      for (const unset of result.unset) {
        const message = `the variable ${unset} is not set, so its value is empty`;
        this.#reading.warnings.add(name, at, message, `Set ${unset} above this line.`);
      }
      return result.text;
    }
    const isLong = result.kind === "too-long";
    this.#refuse(
      name,
      at,
      isLong ? "the value is too long" : result.message,
      isLong ? "" : result.hint,
    );
    return "";
  }

  #refuse(name: string, at: Position, message: string, hint: string): void {
    this.#reading.problems.add(name, at, message, hint);
  }

  /** Takes what the pattern matches here, and counts its lines. */
  #take(pattern: RegExp): RegExpExecArray | null {
    pattern.lastIndex = this.#position;
    const match = pattern.exec(this.#text);
    if (match === null) return null;
    const end = this.#position + match[0].length;
    for (;;) {
      const lineEnd = this.#text.indexOf("\n", this.#position);
      if (lineEnd === -1 || lineEnd >= end) break;
      this.#position = lineEnd + 1;
      this.#line += 1;
      this.#lineStart = this.#position;
    }
    this.#position = end;
    return match;
  }

  #at(): Position {
    const column = this.#position - this.#lineStart + 1;
    return { file: this.#file, line: this.#line, column };
  }
}
