import { posix } from "node:path";

/* Finds what a Dockerfile reads. In doubt it finds too much. See decision 0101. */

export interface Reads {
  /** Paths of the context, which may have wildcards. The empty path is the whole context. */
  readonly paths: readonly string[];
  /** The images and additional contexts. */
  readonly images: readonly string[];
  /** Why the lists may be incomplete. */
  readonly doubts: readonly string[];
}

interface Stage {
  readonly name: string | null;
  readonly base: string;
  /** What its instructions name with `from`. */
  readonly others: string[];
  readonly paths: string[];
  readonly doubts: string[];
}

type Args = ReadonlyMap<string, string>;

const STANDARD_SYNTAX = /^(?:(?:index\.)?docker\.io\/)?docker\/dockerfile(?:-upstream)?(?:[:@]|$)/;
/** The builder expands or unquotes a word with one of these. */
const SPECIAL = /[$"'\\]/;
/** A word in which quotes and backslashes protect spaces. */
const QUOTED_WORD = /(?:"(?:\\.|[^"\\])*"|'[^']*'|\\.|\S)+/g;

/** Returns what the stage `target` needs. Null is the last stage. */
export function readsOf(text: string, args: Args, target: string | null): Reads {
  const stages = stagesOf(text, args);
  const last = target === null ? stages.slice(-1) : named(target, stages);
  // The lines of a heredoc are read as instructions, so one of them may look like a new stage.
  const needed = new Set(text.includes("<<") ? stages : last);
  const images = new Set<string>();
  for (const stage of needed) {
    const uses = [
      [stage.base, named(stage.base, stages.slice(0, stages.indexOf(stage)))] as const,
      ...stage.others.map((name) => {
        const numbered = stages.filter((_, index) => String(index) === name);
        return [name, [...numbered, ...named(name, stages)]] as const;
      }),
    ];
    for (const [name, found] of uses) {
      for (const each of found) needed.add(each);
      if (found.length === 0 && name !== "scratch") images.add(name);
    }
  }
  const unclear = [...images].filter((name) => SPECIAL.test(name));
  return {
    paths: [...new Set([...needed].flatMap(({ paths }) => paths))],
    images: [...images].filter((name) => !unclear.includes(name)),
    doubts: [
      ...(last.length === 0 ? ["orch does not find its stage in the Dockerfile"] : []),
      ...(isStandard(text, args) ? [] : ["its Dockerfile has another syntax than the usual one"]),
      ...unclear.map((name) => `orch cannot tell which image ${name} is`),
      ...[...needed].flatMap(({ doubts }) => doubts),
    ],
  };
}

function named(name: string, among: readonly Stage[]): readonly Stage[] {
  return among.filter((stage) => stage.name === name.toLowerCase());
}

/** Returns the images that are to read the Dockerfile. JSON may name any, and gives `*`. */
export function frontendsOf(text: string, args: Args): readonly string[] {
  // Directives count only among the first comments. For Docker, U+0085 is a space too.
  const start = text.replaceAll("\u0085", " ").replace(/^\uFEFF?(?:#!.*\n)?/, "");
  if (/^\s*\{/.test(start)) return ["*"];
  const [comments = ""] = /^\s*(?:[^\S\n]*(?:#|\/\/)[^\n]*\n?)*/.exec(start) ?? [];
  const syntaxes = [...comments.matchAll(/^\s*(?:#|\/\/)\s*syntax\s*=\s*(\S+)/gim)];
  return [...syntaxes.map(([, it]) => it), args.get("BUILDKIT_SYNTAX")].flatMap((it) => it || []);
}

/** Whether it is Docker's own, and keeps cache mounts apart. A digest could name an old version. */
export function isTrustedFrontend(image: string): boolean {
  const isRecent =
    /^[^:@]+(?::(?:latest|labs|master|1(?:\.(?:[2-9]|[1-9]\d)(?:\.\d+)?)?)(?:-labs)?)?$/;
  return STANDARD_SYNTAX.test(image) && isRecent.test(image);
}

function isStandard(text: string, args: Args): boolean {
  // Builders disagree about whether a line that ends with two backslashes continues.
  return (
    !/\\\\[ \t]*$/m.test(text) &&
    !/^\s*#\s*escape\s*=\s*`/im.test(text) &&
    frontendsOf(text, args).every((image) => STANDARD_SYNTAX.test(image))
  );
}

function stagesOf(text: string, given: Args): readonly Stage[] {
  const stages: Stage[] = [];
  const args = new Map<string, string>();
  for (const [keyword = "", ...words] of instructionsOf(text)) {
    const stage = stages.at(-1);
    const end = words.findIndex((word) => !word.startsWith("--"));
    const flags = words.slice(0, Math.max(0, end));
    const rest = words.slice(flags.length);
    const kind = keyword.toUpperCase();
    if (kind === "FROM" && (rest.length === 1 || rest[1]?.toUpperCase() === "AS")) {
      const [name, base] = [rest[2]?.toLowerCase() ?? null, expanded(rest[0] ?? "", args)];
      stages.push({ name, base, others: [], paths: [], doubts: [] });
    } else if (stage === undefined) {
      if (kind === "ARG")
        for (const word of words.join(" ").match(QUOTED_WORD) ?? []) declare(word, given, args);
    } else if (kind === "COPY" || kind === "ADD" || kind === "RUN") {
      // A quoted flag may have spaces, so the words that follow it are not certain.
      if (flags.some((flag) => /["'\\]/.test(flag)))
        stage.doubts.push(`a flag of ${kind} in its Dockerfile has quotes`);
      if (kind === "RUN") for (const flag of flags) readMount(flag, stage);
      else readCopy(kind, flags, rest, stage);
    }
  }
  return stages;
}

/**
 * The words of each instruction. A continued line may have comments and empty lines within. A step
 * with ONBUILD counts for its own stage, because each stage that runs it needs that one.
 */
function instructionsOf(text: string): readonly (readonly string[])[] {
  const lines = text.split(/\r*\n/).filter((line) => !/^\s*(?:#|$)/.test(line));
  const joined = `${lines.join("\n")}\n`.replaceAll(/\\[ \t]*\n/g, "");
  return joined.split("\n").map((line) =>
    line
      .trim()
      .replace(/^ONBUILD\s+/i, "")
      .split(/[ \t\v\f\r]+/),
  );
}

function declare(word: string, given: Args, args: Map<string, string>): void {
  const [, name = word, fallback] = /^([^=]*)=(.*)$/.exec(word) ?? [];
  const value = given.get(name) ?? (fallback === undefined ? undefined : expanded(fallback, args));
  if (value !== undefined) args.set(name, value);
}

/** A variable without a known value stays as it is written. */
function expanded(word: string, args: Args): string {
  return word
    .replace(/^"([^"]*)"$|^'([^'$]*)'$/, "$1$2")
    .replaceAll(
      /\$(?:(\w+)|\{(\w+)(?::-([^{}$]*))?\})/g,
      (whole, plain?: string, braced?: string, fallback?: string) => {
        const value = args.get(plain ?? braced ?? "");
        return value === undefined ? whole : value || (fallback ?? "");
      },
    );
}

function readCopy(
  kind: "COPY" | "ADD",
  flags: readonly string[],
  words: readonly string[],
  stage: Stage,
): void {
  const from = flags.find((flag) => flag.startsWith("--from="))?.slice("--from=".length);
  if (from) return void stage.others.push(from);
  const line = words.join(" ");
  // Only a list of plain words is taken apart, because `words` has lost the kind of its spaces.
  const isList = /^\[ ?"[^"\\ ]*"(?: ?, ?"[^"\\ ]*")* ?\]$/.test(line);
  const all = isList ? line.split('"').filter((_, index) => index % 2 === 1) : words;
  // In any other list, the last word may hold sources too.
  const sources = !isList && line.startsWith("[") ? all : all.slice(0, -1);
  const isChecked = flags.some((flag) => flag.startsWith("--checksum="));
  if (kind === "ADD" && !isChecked && sources.some((source) => /[$:]/.test(source)))
    stage.doubts.push("an ADD in its Dockerfile may download something");
  stage.paths.push(...sources.map(pathOf));
}

function readMount(flag: string, stage: Stage): void {
  if (!flag.startsWith("--mount=")) return;
  const fields = flag.slice("--mount=".length).split(",");
  const value = (key: RegExp): string | undefined =>
    fields.findLast((field) => key.test(field))?.replace(key, "");
  const [type, from] = [value(/^type=/i) ?? "bind", value(/^from=/i)];
  if (from) stage.others.push(from);
  else if (!["cache", "tmpfs", "secret", "ssh"].includes(type))
    stage.paths.push(pathOf(value(/^(?:source|src)=/i) ?? ""));
}

/** No path leads out of the context. */
function pathOf(source: string): string {
  return SPECIAL.test(source) ? "" : posix.resolve("/", source).slice(1);
}
