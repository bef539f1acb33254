import { posix } from "node:path";

/* Reads .dockerignore. Where Docker's builders disagree about a path, it is not ignored. */

export interface IgnoreRule {
  /** Whether the line begins with `!`. */
  readonly isException: boolean;
  readonly pattern: string;
  readonly expression: RegExp;
}

const TOKEN = /\*\*\/?|\[(?:0-9|a-[f-z]|A-[F-Z]|[\w.])+\]|./gsu;
/** Docker 20.10 takes these for parts of a regular expression, and later ones for plain text. */
const DISPUTED = /[+(){}|]/;

/** Returns null if a line has a form that is not known here. */
export function ignoreRules(text: string): readonly IgnoreRule[] | null {
  const rules: IgnoreRule[] = [];
  for (const raw of text.replace(/^\uFEFF/, "").split("\n")) {
    // Docker and `trim` disagree about whether these are spaces.
    if (/[\uFEFF\u0085]/.test(raw)) return null;
    const line = raw.trim();
    if (raw.startsWith("#") || line === "") continue;
    const isException = line.startsWith("!");
    const pattern = posix.normalize(line.replace(/^!\s*/, "")).replaceAll(/^\/|\/$/g, "");
    const expression = expressionOf(pattern, isException);
    if (expression === null || (isException && DISPUTED.test(pattern))) return null;
    rules.push({ isException, pattern, expression });
  }
  return rules;
}

function expressionOf(pattern: string, isException: boolean): RegExp | null {
  const tokens = pattern.match(TOKEN) ?? [];
  if (pattern.startsWith("!") || tokens.some((token) => /^[[\]\\^]$/.test(token))) return null;
  // The rule stays in the list, because an edit of it must change the hash.
  if (DISPUTED.test(pattern)) return /(?!)/;
  const isSuffix = isException && !/[*?[]/.test(pattern.slice(2));
  const parts = tokens.map((token, index) => {
    // Only Docker after 20.10 reads `**.log` as a suffix. Every other `**` is whole folders.
    if (token === "**" && (index === tokens.length - 1 || (index === 0 && isSuffix))) return ".*";
    if (token.startsWith("**")) return "(?:.*/)?";
    if (token === "*" || token === "?") return token === "*" ? "[^/]*" : "[^/]";
    return token.startsWith("[") ? token : token.replace(/[.$]/, String.raw`\$&`);
  });
  return new RegExp(`^${parts.join("")}$`, "u");
}

/** A rule that matches a folder also matches all that is in it, and the last rule counts. */
export function isIgnored(rules: readonly IgnoreRule[], path: string): boolean {
  const names = path.split("/");
  const levels = names.map((_, index) => names.slice(0, index + 1).join("/"));
  let [ignoredAt, exceptedAt] = [-1, -1];
  // Docker 20.10 enters such a folder, and then forgets that a rule with `**` has matched it.
  const isEntered = (level: string): boolean =>
    level !== path && rules.some((it) => it.isException && it.pattern.startsWith(`${level}/`));
  for (const { isException, pattern, expression } of rules) {
    const isForgotten = (level: string): boolean =>
      !isException && pattern.includes("**") && isEntered(level);
    const depth = levels.findLastIndex((level) => expression.test(level) && !isForgotten(level));
    if (depth === -1) continue;
    if (isException) [ignoredAt, exceptedAt] = [-1, Math.max(exceptedAt, depth)];
    // Builders may let an earlier exception win over a rule that matches only a folder above it.
    else if (depth >= exceptedAt) ignoredAt = depth;
  }
  return ignoredAt !== -1;
}

/** Whether an exception may match something within this folder. */
export function mayHaveException(rules: readonly IgnoreRule[], folder: string): boolean {
  return rules.some(({ isException, pattern }) => {
    const [start = ""] = pattern.split(/[*?[]/, 1);
    return isException && (start.startsWith(`${folder}/`) || `${folder}/`.startsWith(start));
  });
}
